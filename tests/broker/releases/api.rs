//! The names of `/api/v1`: routes, parameters, JSON fields and the values of enumerations.
//!
//! They come from the OpenAPI file that a node serves, because many fields appear only during a
//! fault. The names of its schemas are left out: no script sees them. The responses to GET are held
//! against the file here, and `tests/console` does that for the other methods too.

use serde_json::Value;

use super::surface::Lines;
use crate::support::eventually;
use crate::support::http::get;

pub struct Api {
    port: u16,
    file: Value,
}

impl Api {
    pub fn of_node(port: u16) -> Api {
        let response = get(port, "/api/v1/openapi.yaml");
        assert_eq!(response.status, 200, "{}", response.body);
        Api { port, file: yaml_serde::from_str(&response.body).unwrap() }
    }

    pub fn names(&self) -> Lines {
        let mut lines = Lines::new();
        for (path, operations) in pairs(&self.file["paths"]) {
            for (method, operation) in pairs(operations) {
                let route = format!("{} /api/v1{path}", method.to_uppercase());
                lines.insert(format!("route {route}"));
                for parameter in items(&operation["parameters"]).map(|it| self.resolve(it)) {
                    let line = format!("parameter {route} {}", parameter["name"].as_str().unwrap());
                    self.fields(&parameter["schema"], &line, &mut lines);
                    lines.insert(line);
                }
                let request = self.schema_of(&operation["requestBody"]);
                self.fields(request, &format!("field {route} request "), &mut lines);
                for (status, response) in pairs(&operation["responses"]) {
                    let subject = match status.as_str() {
                        "default" => "/api/v1 error".to_owned(),
                        _ => format!("{route} {status}"),
                    };
                    lines.insert(format!("status {subject}"));
                    self.fields(self.schema_of(response), &format!("field {subject} "), &mut lines);
                }
            }
        }
        lines
    }

    /// Every GET returns the fields that the file requires. The node has the workload's data.
    pub fn assert_served(&self) {
        for (path, operations) in pairs(&self.file["paths"]) {
            // Only a node without a cluster serves `/waiting`.
            if operations["get"].is_null() || path == "/waiting" {
                continue;
            }
            let name = match path.split('/').nth(1) {
                Some("groups") => "consumer",
                Some("nodes") => "1",
                _ => "orders",
            };
            let query = match path.rsplit('/').next() {
                Some("records") => "?limit=3&max_field_bytes=8",
                Some("explain") => "?user=alice&operation=Describe&resource_type=Cluster",
                Some("diagnosis") => "?group=consumer",
                _ => "",
            };
            let path = format!("/api/v1{}{query}", path.replace("{name}", name));
            let schema = self.schema_of(&operations["get"]["responses"]["200"]);
            eventually(&path, || {
                let response = get(self.port, &path);
                if response.status == 503 {
                    return false;
                }
                assert_eq!(response.status, 200, "{path}: {}", response.body);
                self.assert_fields(schema, &response.body.parse().unwrap(), &format!("{path} "));
                true
            });
        }
    }

    fn fields(&self, schema: &Value, above: &str, lines: &mut Lines) {
        let schema = self.resolve(schema);
        lines.extend(items(&schema["enum"]).map(|value| format!("{above} = {value}")));
        items(&schema["oneOf"]).for_each(|choice| self.fields(choice, above, lines));
        if let Some(item) = schema.get("items") {
            self.fields(item, &format!("{above}[]"), lines);
        }
        for (name, property) in pairs(&schema["properties"]) {
            lines.insert(format!("{above}.{name}"));
            self.fields(property, &format!("{above}.{name}"), lines);
        }
    }

    fn assert_fields(&self, schema: &Value, value: &Value, above: &str) {
        let schema = self.resolve(schema);
        items(&schema["oneOf"]).for_each(|choice| self.assert_fields(choice, value, above));
        items(value).for_each(|it| self.assert_fields(&schema["items"], it, &format!("{above}[]")));
        for name in items(&schema["required"]).filter_map(Value::as_str) {
            assert!(value.is_null() || value.get(name).is_some(), "{above}.{name} is missing");
        }
        for (name, field) in pairs(value) {
            self.assert_fields(&schema["properties"][name], field, &format!("{above}.{name}"));
        }
    }

    fn schema_of<'a>(&'a self, body: &'a Value) -> &'a Value {
        &self.resolve(body)["content"]["application/json"]["schema"]
    }

    fn resolve<'a>(&'a self, value: &'a Value) -> &'a Value {
        value["$ref"].as_str().map_or(value, |it| self.file.pointer(&it[1..]).expect(it))
    }
}

fn pairs(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}
