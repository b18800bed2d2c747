//! Reads `~/.pgpass`, whose lines are `host:port:database:user:password`.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use super::options::Server;

/// Returns the password from the first matching line.
pub fn look_up(file: &Path, server: &Server, database: &str, user: &str) -> Option<String> {
    // libpq ignores a file that other users can read.
    if file.metadata().ok()?.permissions().mode() & 0o077 != 0 {
        return None;
    }

    let is_default_socket = ["/var/run/postgresql", "/run/postgresql"].contains(&&*server.host);
    let host = if is_default_socket { "localhost" } else { &server.host };
    find(
        &String::from_utf8_lossy(&std::fs::read(file).ok()?),
        [host, &server.port.to_string(), database, user],
    )
}

fn find(text: &str, wanted: [&str; 4]) -> Option<String> {
    let matches = |fields: &Vec<String>| {
        fields.len() > 4
            && fields.iter().zip(wanted).all(|(field, value)| field == "*" || field == value)
    };
    let mut entries = text.lines().filter(|line| !line.starts_with('#')).map(fields);
    Some(entries.find(matches)?.swap_remove(4))
}

/// Splits a line at unescaped colons. A backslash escapes the next character.
fn fields(line: &str) -> Vec<String> {
    let mut fields = Vec::new();
    let mut field = String::new();
    let mut letters = line.chars();
    while let Some(letter) = letters.next() {
        match letter {
            ':' => fields.push(std::mem::take(&mut field)),
            '\\' => field.push(letters.next().unwrap_or('\\')),
            _ => field.push(letter),
        }
    }
    fields.push(field);
    fields
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_first_matching_line_wins() {
        let text = "# db:*:*:*:comment\ndb:5432:*:admin:wrong\ndb:*:shop:app:a\\:b\n*:*:*:*:late";
        assert_eq!(super::find(text, ["db", "5432", "shop", "app"]).as_deref(), Some("a:b"));
    }
}
