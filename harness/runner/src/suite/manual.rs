//! The sections of docs/reference/manual.md, which `splitbrain explain` prints.

fn manual() -> &'static str {
    include_str!("../../../../docs/reference/manual.md")
}

/// Returns each section's name and text, in page order.
pub fn sections() -> impl Iterator<Item = (&'static str, &'static str)> {
    manual().split("\n## ").skip(1).filter_map(|section| {
        let (name, block) = section.split_once("\n\n```text\n")?;
        Some((name, block.strip_suffix("\n```\n")?))
    })
}

/// Returns the named section's text.
pub fn section(name: &str) -> Option<&'static str> {
    sections().find(|(known, _)| *known == name).map(|(_, text)| text)
}

#[cfg(test)]
mod tests {
    use splitbrain_record::Metric;

    use super::*;

    #[test]
    fn every_gate_has_its_section_in_the_order_of_list() {
        let expected = Metric::ALL.map(Metric::name);
        let names: Vec<_> = sections().map(|(name, _)| name).collect();
        assert_eq!(names[..expected.len()], expected);
        assert_eq!(names.len(), manual().matches("\n## ").count(), "a section cannot be read");
    }
}
