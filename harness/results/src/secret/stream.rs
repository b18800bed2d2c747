//! Masks a stream before it reaches a file, wherever its writes are split.
//!
//! For example, if a node prints `token=tok-4f` and later `9a1c`, we pass on `token=` at once, and
//! hold the rest back until we know whether it is the secret.

use std::sync::Arc;

use super::{Found, Scope, Secrets, known};

/// We pass on this many bytes of a possible secret. Otherwise a prompt such as `ready`, without a
/// newline, would be incomplete whenever some secret starts with `y`.
const HARMLESS: usize = 2;

/// The state of one masked stream.
#[derive(Debug)]
pub struct Masker {
    /// `None` stands for this process's own secrets, which may still grow.
    secrets: Option<Arc<Secrets>>,
    scope: Scope,
    /// The bytes that may begin a secret.
    pending: Vec<u8>,
    /// How many of them we have already passed on.
    passed: usize,
}

impl Masker {
    /// Masks a program's output, like [`masked`](super::masked). The secrets may come from another
    /// process.
    pub fn for_output(secrets: Arc<Secrets>) -> Masker {
        Masker { secrets: Some(secrets), scope: Scope::Output, pending: Vec::new(), passed: 0 }
    }

    /// Masks one of our own formats, like [`masked_record`](super::masked_record).
    pub fn for_records() -> Masker {
        Masker { secrets: None, scope: Scope::Record, pending: Vec::new(), passed: 0 }
    }

    /// Takes the stream's next bytes, and returns those that can be written now.
    pub fn push(&mut self, bytes: &[u8]) -> Vec<u8> {
        let secrets = self.secrets.clone().unwrap_or_else(known);
        self.pending.extend_from_slice(bytes);

        let mut found = secrets.find(&self.pending, self.scope);
        let mut end = secrets.settled_length(&self.pending, self.scope);
        while let Some(unsettled) = found.pop_if(|last| last.range.end > end) {
            end = end.min(unsettled.range.start);
        }

        let mut output = self.pass_on(end, &found);
        if self.pending.len() <= HARMLESS {
            output.extend_from_slice(&self.pending[self.passed..]);
            self.passed = self.pending.len();
        }
        output
    }

    /// Ends the stream, and returns its last bytes. If the writer was killed in the middle of a
    /// secret, we mask that part too.
    pub fn finish(&mut self) -> Vec<u8> {
        let secrets = self.secrets.clone().unwrap_or_else(known);
        let end = self.pending.len();

        let mut found = secrets.find(&self.pending, self.scope);
        if let Some(start) = secrets.find_unfinished(&self.pending, self.scope)
            && end - start > HARMLESS
        {
            found.push(Found { range: start..end, variable: None });
        }
        self.pass_on(end, &super::merged(found))
    }

    /// Removes the first `end` pending bytes, which contain `found`, and returns them masked.
    fn pass_on(&mut self, end: usize, found: &[Found<'_>]) -> Vec<u8> {
        let output = super::replaced(&self.pending[..end], self.passed.min(end), found);
        self.pending.drain(..end);
        self.passed = self.passed.saturating_sub(end);
        output
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn masker() -> Masker {
        let mut secrets = Secrets::default();
        secrets.add("TOKEN", "tok/4f9a \"1c77é2", true);
        secrets.add("KEY", "yellow-line-1\nyellow-line-2", true);
        Masker::for_output(Arc::new(secrets))
    }

    fn in_pieces<'a>(pieces: impl IntoIterator<Item = &'a [u8]>) -> String {
        let mut masker = masker();
        let mut output: Vec<u8> = pieces.into_iter().flat_map(|piece| masker.push(piece)).collect();
        output.extend(masker.finish());
        String::from_utf8(output).unwrap()
    }

    #[test]
    fn a_secret_is_masked_wherever_a_write_ends() {
        for (before, secret, label, after) in [
            ("a ", "tok/4f9a \"1c77é2", "{env.TOKEN}", " b\n"),
            ("?t=", "tok%2F4f9a+%221c77%C3%A92", "{env.TOKEN}", ""),
            ("\"", r#"tok\/4f9a \"1c77\u00e92"#, "{env.TOKEN}", "\""),
            ("", "yellow-line-1\nyellow-line-2", "{env.KEY}", "\n"),
            ("at db://app:", "Zq81/kkP0x7", "***", "@db/shop\n"),
        ] {
            let text = format!("{before}{secret}{after}");
            let allowed = |shown| format!("{before}{}{label}{after}", &secret[..shown]);
            let allowed: Vec<String> = (0..=HARMLESS).map(allowed).collect();

            for at in 0..=text.len() {
                let output = in_pieces(<[_; 2]>::from(text.as_bytes().split_at(at)));
                assert!(allowed.contains(&output), "split at {at}: {output}");
            }
            let output = in_pieces(text.as_bytes().chunks(1));
            assert!(allowed.contains(&output), "byte by byte: {output}");
        }
    }

    #[test]
    fn other_text_passes_unchanged_and_a_prompt_is_not_held_back() {
        let text = "token: yellow http://h:1/a 100% \\ tok/4f9b ready";
        assert_eq!(in_pieces(text.as_bytes().chunks(1)), text);
        assert_eq!(masker().push(text.as_bytes()), text.as_bytes());
    }

    #[test]
    fn half_a_secret_at_the_end_is_masked() {
        assert_eq!(in_pieces([&b"with tok/4f9a"[..]]), "with ***");
    }
}
