//! One example request for each route, from `tables/requests.txt`.

/// The path with its query, and the body if the route needs a particular one.
pub(crate) fn request_of(route: &str) -> (&'static str, Option<&'static str>) {
    let mut lines = include_str!("tables/requests.txt").lines();
    let rest = lines.find_map(|line| line.strip_prefix(route)?.strip_prefix(' '));
    let rest = rest.unwrap_or_else(|| panic!("add the route {route} to tables/requests.txt"));
    rest.split_once(' ').map_or((rest, None), |(path, body)| (path, Some(body)))
}

/// Whether a response names a record of the account. The listing of a folder repeats the requested path, which is not one.
pub(crate) fn names_a_record(response: &str) -> bool {
    response.replace(r#""id":"demo:folder:secret/app""#, "").contains("demo:")
}
