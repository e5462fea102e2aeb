//! Compiles many mutants into one build. A function gets a copy of its body for each mutant, and chooses among them at run time.

use std::{collections::BTreeMap, ops::Range, path::Path};

use anyhow::Result;

use super::mutant::Mutant;

/// Names the active mutant. A process without this variable looks for a file with the mutant's name instead.
pub const VARIABLE: &str = "KVFLEET_MUTANT";

/// Returns `source` with a switch for each mutant, and the mutants that need their own build. The switches look for files in `active`.
pub fn insert<'a>(source: &str, mutants: &[&'a Mutant], active: &Path) -> Result<(String, Vec<&'a Mutant>)> {
    let bodies = bodies(source);
    let mut branches = BTreeMap::<_, String>::new();
    let mut separate = Vec::new();
    for &mutant in mutants {
        let mutated = mutant.apply(source)?;
        let name = &mutant.name;
        let changed = bodies.iter().find_map(|body| {
            let text = mutated.strip_prefix(&source[..body.start])?.strip_suffix(&source[body.end..])?;
            Some((body, text))
        });
        match changed {
            Some((body, text)) if !mutant.rebuild => {
                let has_file = format!("::std::path::Path::new({:?}).exists()", active.join(name));
                let is_on = format!("::std::env::var_os({VARIABLE:?}).map_or_else(|| {has_file}, |name| name == {name:?})");
                let cached = format!("static ON: ::std::sync::LazyLock<bool> = ::std::sync::LazyLock::new(|| {is_on}); *ON");
                *branches.entry((body.start, body.end)).or_default() += &format!("if {{ {cached} }} {{{text}}} else ");
            }
            _ => separate.push(mutant),
        }
    }
    let mut switched = source.to_owned();
    for ((start, end), branches) in branches.into_iter().rev() {
        switched.replace_range(start..end, &format!("{branches}{{{}}}", &source[start..end]));
    }
    Ok((switched, separate))
}

/// Finds the bodies of the outermost functions by the indentation that rustfmt gives them. Leaves out `const` functions, which cannot read
/// a switch, and those that return `impl Trait`, whose copies would have different types.
fn bodies(source: &str) -> Vec<Range<usize>> {
    let mut bodies = Vec::<Range<usize>>::new();
    let mut offset = 0;
    for line in source.split_inclusive('\n') {
        let start = offset;
        offset += line.len();
        let keyword = line.split_whitespace().find(|word| !word.starts_with("pub") && *word != "async");
        if keyword != Some("fn") || bodies.last().is_some_and(|outer| start < outer.end) {
            continue;
        }
        let Some((signature, rest)) = source[start..].split_once("{\n") else {
            break;
        };
        let has_no_body = signature.contains(";\n") || signature.contains("{}\n");
        let is_opaque = signature.rsplit_once("->").is_some_and(|(_, returned)| returned.contains("impl "));
        let indentation = &line[..line.len() - line.trim_start().len()];
        if let Some(length) = rest.find(&format!("\n{indentation}}}\n")).filter(|_| !has_no_body && !is_opaque) {
            let open = start + signature.len() + 1;
            bodies.push(open..open + length + 2);
        }
    }
    bodies
}
