//! The glossary's sections on gates, checks and reports, which `splitbrain explain` prints.

fn manual() -> &'static str {
    let page = include_str!("../../../../docs/reference/glossary.md");
    page.split_once("\n## Gates, checks and reports\n").expect("the page has this heading").1
}

/// Returns each section's name and text, in page order.
pub fn sections() -> impl Iterator<Item = (&'static str, &'static str)> {
    manual().split("\n### ").skip(1).filter_map(|section| {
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
        assert_eq!(names.len(), manual().matches("\n### ").count(), "a section cannot be read");
    }
}
