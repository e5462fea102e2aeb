//! The reference page of the custom resources, in Markdown.
//!
//! In: the definitions. Out: the text of `docs/crds.md`: every field with its type, default and description, and every
//! rule by the message that its violation gives. Absent: anything that is not in the schema, and the insides of the
//! types that Kubernetes itself documents.

use std::fmt::Write;

use serde_json::Value;

use crate::definition;

/// Fields whose insides Kubernetes documents.
const KUBERNETES_FIELDS: [(&str, &str); 8] = [
    ("podSecurityContext", "as in a Pod"),
    ("containerSecurityContext", "as in a Pod"),
    ("dataFrom", "as in a NetworkPolicy"),
    ("metricsFrom", "as in a NetworkPolicy"),
    ("affinity", "as in a Pod"),
    ("tolerations", "as in a Pod"),
    ("topologySpreadConstraints", "as in a Pod"),
    ("conditions", "as in every object"),
];
/// The longest line outside of a table.
const WIDTH: usize = 130;

/// The whole page.
pub fn page(definitions: &[Value]) -> String {
    let mut page = String::from(
        "<!-- Made by crdgen from the schemas: `make fix` writes it, `make verify` compares it. -->\n\n\
         # The custom resources\n\n\
         - A quantity is a whole number of bytes, or a number with a unit: `65536`, `64Ki`, `1.5Gi`. It is rounded up to whole bytes.\n\
         - A duration is numbers with the units `w`, `d` (24 hours), `h`, `m`, `s` or `ms`, largest first: `500ms`, `1.5h`, `1d12h`.\n\
         - The API server refuses unknown fields. If you break a rule, it answers with the message given here.\n\
         - `kubectl explain kvcluster.spec` shows the same descriptions.\n",
    );
    for definition in definitions {
        describe(&mut page, definition).expect("writing to a String does not fail");
    }
    page
}

fn describe(page: &mut String, definition: &Value) -> std::fmt::Result {
    let text = |pointer: &str| definition.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
    let schema = definition::schema(definition);
    writeln!(
        page,
        "\n## {} (`{}`)\n\n`apiVersion: {}/{}`\n\n{}",
        text("/spec/names/kind"),
        text("/spec/names/shortNames/0"),
        text("/spec/group"),
        text("/spec/versions/0/name"),
        description(schema),
    )?;
    for part in ["spec", "status"] {
        writeln!(page, "\n### {part}\n\n| field | type | default | meaning |\n|---|---|---|---|")?;
        if let Some(part_schema) = schema.pointer(&format!("/properties/{part}")) {
            let mut details = Vec::new();
            write_rows(page, part, part_schema, &mut details)?;
            write_details(page, &details)?;
        }
    }
    writeln!(page, "\n### Rules\n\n| at | message |\n|---|---|")?;
    write_rules(page, "", schema)
}

/// What a description says after its first paragraph, with the fields that say it.
type Details = Vec<(Vec<String>, String)>;

/// A row for each field below `path`, depth first.
fn write_rows(page: &mut String, path: &str, schema: &Value, details: &mut Details) -> std::fmt::Result {
    let Some(properties) = schema.get("properties").and_then(Value::as_object) else {
        return Ok(());
    };
    let required: Vec<&str> = schema
        .get("required")
        .and_then(Value::as_array)
        .map(|names| names.iter().filter_map(Value::as_str).collect())
        .unwrap_or_default();
    for (name, field) in properties {
        let path = format!("{path}.{name}");
        let default = match field.get("default") {
            _ if required.contains(&name.as_str()) => "required".to_owned(),
            // The default of an object is that of its fields, which have rows of their own.
            None | Some(Value::Object(_)) => String::new(),
            Some(Value::String(text)) => format!("`{text}`"),
            Some(value) => format!("`{value}`"),
        };
        let shown = path.split_once('.').map_or(path.as_str(), |(_, inner)| inner);
        let (meaning, more) = description(field).split_once("\n\n").unwrap_or((description(field), ""));
        // The column before says it.
        let suffix = format!(" Default {}.", default.trim_matches('`'));
        let meaning = table_cell(meaning.strip_suffix(&suffix).unwrap_or(meaning));
        writeln!(page, "| `{shown}` | {} | {default} | {meaning} |", type_of(name, field))?;
        if !more.is_empty() {
            match details.iter_mut().find(|(_, text)| text == more) {
                Some((fields, _)) => fields.push(format!("`{shown}`")),
                None => details.push((vec![format!("`{shown}`")], more.to_owned())),
            }
        }
        if KUBERNETES_FIELDS.iter().any(|(field, _)| field == name) {
            continue;
        }
        write_rows(page, &path, field, details)?;
        if let Some(item) = field.get("items") {
            write_rows(page, &format!("{path}[]"), item, details)?;
        }
    }
    Ok(())
}

/// A list below the table, in lines of [`WIDTH`].
fn write_details(page: &mut String, details: &Details) -> std::fmt::Result {
    for (position, (fields, text)) in details.iter().enumerate() {
        let mut line = if position == 0 { "\n-" } else { "-" }.to_owned();
        for word in format!("{}: {text}", fields.join(", ")).split_whitespace() {
            if line.len() + word.len() >= WIDTH {
                writeln!(page, "{line}")?;
                " ".clone_into(&mut line);
            }
            write!(line, " {word}")?;
        }
        writeln!(page, "{line}")?;
    }
    Ok(())
}

fn write_rules(page: &mut String, path: &str, schema: &Value) -> std::fmt::Result {
    let validations = schema.get("x-kubernetes-validations").and_then(Value::as_array);
    for rule in validations.into_iter().flatten() {
        let text = |name: &str| rule.get(name).and_then(Value::as_str).unwrap_or_default();
        let field = format!("{path}{}", text("fieldPath"));
        let location = field.trim_start_matches('.');
        writeln!(
            page,
            "| `{}` | {} |",
            if location.is_empty() { "metadata.name" } else { location },
            table_cell(text("message")),
        )?;
    }
    let properties = schema.get("properties").and_then(Value::as_object);
    for (name, field) in properties.into_iter().flatten() {
        write_rules(page, &format!("{path}.{name}"), field)?;
    }
    Ok(())
}

fn type_of(name: &str, field: &Value) -> String {
    let simple = field.get("type").and_then(Value::as_str).unwrap_or("quantity");
    if let Some((_, kind)) = KUBERNETES_FIELDS.iter().find(|(field, _)| *field == name) {
        let simple = if simple == "array" { "list" } else { simple };
        return format!("{simple}, {kind}");
    }
    if let Some(values) = field.get("enum").and_then(Value::as_array) {
        let values: Vec<_> = values.iter().filter_map(Value::as_str).collect();
        return values.join(", ");
    }
    match simple {
        "object" if field.get("additionalProperties").is_some() => "map".to_owned(),
        "array" => "list".to_owned(),
        other => other.to_owned(),
    }
}

fn description(schema: &Value) -> &str {
    schema.get("description").and_then(Value::as_str).unwrap_or_default()
}

/// A cell of a Markdown table holds no line break and no bare bar.
fn table_cell(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ").replace('|', "\\|")
}
