//! The one table of paths: which operation responds, and which parameters it takes.
//!
//! To add an operation, add a line here and describe it in `openapi.yaml`. A test compares the two.

use net::http::router;
use net::LocalFuture;

use super::security::{acls, quotas, users};
use super::{
    cluster, diagnosis, groups, records, schemas, session, topic_changes, topics, transactions,
    Call, Input,
};
use crate::error::{Error, Result};
use crate::http::query::not_utf8;
use crate::http::reply::Reply;
use crate::kafka::Client;
use crate::Console;

type Route = router::Route<Operation>;

pub(crate) struct Operation {
    /// With spaces between them.
    pub parameters: &'static str,
    /// Whether a read-only console rejects it.
    pub changes: bool,
    handler: Handler,
}

enum Handler {
    /// It needs no sign-in.
    Public(fn(Console, Input) -> LocalFuture<Result<Reply>>),
    Private(fn(Call) -> LocalFuture<Result<Reply>>),
}

macro_rules! routes {
    (public { $($verb:ident $open:literal $greeter:path;)* }
     $($method:ident $path:literal $parameters:literal $handler:path;)*) => {
        const ROUTES: &[Route] = &[
            $(Route {
                method: stringify!($verb),
                path: $open,
                handler: Operation {
                    parameters: "",
                    changes: false,
                    handler: Handler::Public(|console, input| Box::pin($greeter(console, input))),
                },
            },)*
            $(Route {
                method: stringify!($method),
                path: $path,
                handler: Operation {
                    parameters: $parameters,
                    changes: changes(stringify!($method), $path),
                    handler: Handler::Private(|call| Box::pin($handler(call))),
                },
            },)*
        ];
    };
}

routes! {
    public {
        GET "/session" session::describe;
        POST "/session" session::sign_in;
        DELETE "/session" session::sign_out;
        GET "/waiting" session::waiting;
    }
    GET "/cluster" "" cluster::describe;
    GET "/cluster/traffic" "" cluster::traffic;
    GET "/cluster/clients" "" cluster::clients;
    GET "/cluster/client-metrics" "" cluster::client_metrics;
    GET "/nodes/{name}/stop" "" cluster::stops::check;
    PUT "/nodes/{name}/maintenance" "" cluster::stops::begin_maintenance;
    DELETE "/nodes/{name}/maintenance" "" cluster::stops::end_maintenance;
    GET "/topics" "page per_page filter sort internal" topics::list;
    POST "/topics" "" topic_changes::create;
    GET "/topics/{name}" "" topics::describe;
    PATCH "/topics/{name}" "" topic_changes::change;
    DELETE "/topics/{name}" "confirm id" topic_changes::delete;
    POST "/topics/{name}/preview" "" topic_changes::preview;
    GET "/topics/{name}/partitions" "page per_page" topics::partitions;
    GET "/topics/{name}/violations" "" topics::violations;
    GET "/topics/{name}/records" "from offset time_ms time group partitions cursor before max_lag \
                                  limit wait_ms search search_in isolation max_field_bytes"
                                  records::read;
    POST "/topics/{name}/records" "ignore_partitions key_subject value_subject" records::write;
    GET "/subjects" "page per_page filter" schemas::list;
    GET "/subjects/{name}" "version" schemas::describe;
    GET "/groups" "page per_page filter filter_in sort topic" groups::list;
    GET "/groups/{name}" "" groups::describe;
    DELETE "/groups/{name}" "confirm" groups::delete;
    GET "/groups/{name}/members" "page per_page" groups::members::list;
    GET "/groups/{name}/offsets" "page per_page" groups::offsets::list;
    PUT "/groups/{name}/offsets" "" groups::reset::commit;
    POST "/groups/{name}/offsets/preview" "" groups::reset::preview;
    GET "/transactions" "page per_page filter" transactions::list;
    DELETE "/transactions/{name}" "confirm started_ms" transactions::abort;
    GET "/diagnosis" "user client_id group" diagnosis::describe;
    GET "/users" "page per_page filter" users::list;
    PUT "/users/{name}" "" users::set_password;
    DELETE "/users/{name}" "confirm force" users::delete;
    GET "/acls" "page per_page filter filter_in" acls::list;
    POST "/acls" "" acls::create;
    POST "/acls/delete" "" acls::delete;
    GET "/acls/explain" "user operation resource_type resource_name host groups" acls::explain;
    GET "/quotas" "page per_page filter" quotas::list;
    PATCH "/quotas" "" quotas::change;
}

/// Every method but GET counts as a change, except in a preview. So a new route is covered too.
const fn changes(method: &str, path: &str) -> bool {
    !matches!(method.as_bytes(), b"GET")
        && !matches!(path.as_bytes().last_chunk(), Some(b"/preview"))
}

/// The operation of a path below `/api/v1`, and the name in that path.
pub(crate) fn find(method: &str, path: &str) -> Result<(&'static Operation, String)> {
    match router::find(ROUTES, method, path) {
        // Browsers would remove these three from a path.
        Ok((route, name @ ("=" | "=." | "=.."))) => Ok((&route.handler, name[1..].to_owned())),
        Ok((route, name)) => Ok((&route.handler, router::decoded(name).ok_or_else(not_utf8)?)),
        Err(methods) if methods.is_empty() => {
            Err(Error::new(404, "UNKNOWN_PATH", "There is no such path. See /api/v1/openapi.yaml."))
        }
        Err(methods) => {
            Err(Error::new(405, "WRONG_METHOD", format!("Use {} here.", methods.join(" or "))))
        }
    }
}

impl Operation {
    pub(crate) fn is_public(&self) -> bool {
        matches!(self.handler, Handler::Public(_))
    }

    pub(crate) fn respond(&self, console: Console, input: Input) -> LocalFuture<Result<Reply>> {
        match self.handler {
            Handler::Public(handler) => handler(console, input),
            Handler::Private(handler) => {
                let Input { visitor, identity, name, query, body } = input;
                let identity = identity.expect("strangers reach only public routes");
                let client = Client::new(console, identity, visitor.sender.peer);
                handler(Call { client, host: visitor.host, name, query, body })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_openapi_file_has_the_same_operations_and_parameters() {
        let (_, paths) = include_str!("../../openapi.yaml").split_once("\npaths:\n").unwrap();
        let (mut described, mut path) = (Vec::<String>::new(), "");
        for line in paths.lines().take_while(|line| line.starts_with(' ')) {
            let key = line.trim().trim_end_matches(':');
            let parameter = key.strip_prefix("- {name: ");
            let parameter = parameter.or(key.strip_prefix("- {$ref: '#/components/parameters/"));
            let parameter = parameter.and_then(|rest| rest.split([',', '\'']).next());
            match (line.len() - line.trim_start().len(), parameter) {
                (2, _) => path = key,
                (4, _) => described.push(format!("{} {path}", key.to_uppercase())),
                (_, None | Some("name")) => {}
                (_, Some(name)) => *described.last_mut().unwrap() += &format!(" {name}"),
            }
        }
        let line = |it: &Route| format!("{} {} {}", it.method, it.path, it.handler.parameters);
        assert_eq!(described, Vec::from_iter(ROUTES.iter().map(|it| line(it).trim().to_owned())));
    }

    #[test]
    fn a_path_holds_any_name() {
        for (written, name) in
            [("a%2Foffsets", "a/offsets"), ("=..", ".."), ("%3D", "="), ("a+b", "a+b")]
        {
            let (operation, found) = find("GET", &format!("/groups/{written}")).unwrap();
            assert_eq!((operation.parameters, found.as_str()), ("", name));
        }
    }
}
