//! The icons of the navigation, as SVG paths on a grid of 24 by 24.

pub fn icon(href: &str) -> &'static str {
    match href.split('?').next().unwrap_or_default() {
        "/" => "M4 4h6v8H4zM14 4h6v4h-6zM14 12h6v8h-6zM4 16h6v4H4z",
        "/applications" => "M3 4h18v16H3zM3 9h18M10 12l-2 2.5 2 2.5M14 12l2 2.5-2 2.5",
        "/alerts" => "M4 17h16l-2-3V9a6 6 0 00-12 0v5zM10 21h4",
        "/secrets" => "M5 11h14v10H5zM8 11V7a4 4 0 018 0v4",
        "/configs" => "M5 3h9l5 5v13H5zM9 12h6M9 16h6",
        "/projects" => "M3 5h7l2 3h9v12H3z",
        "/tokens" => "M3 12a4 4 0 108 0 4 4 0 10-8 0M11 12h10v4M17 12v3",
        "/jobs" => "M3 8h18v12H3zM9 8V4h6v4M3 13h18",
        "/containers" => "M12 3l8 4v10l-8 4-8-4V7zM4 7l8 4 8-4M12 11v10",
        "/servers" => "M3 4h18v6H3zM3 14h18v6H3zM7 7h1M7 17h1",
        "/schedules" => "M4 6h16v14H4zM4 11h16M8 3v5M16 3v5",
        "/autoscaling" => "M3 18l6-7 4 4 8-9M15 6h6v6",
        "/stacks" => "M12 3l9 5-9 5-9-5zM3 12l9 5 9-5M3 16l9 5 9-5",
        "/sites" => "M3 12a9 9 0 1018 0 9 9 0 10-18 0h18M12 3q-8 9 0 18 8-9 0-18",
        "/balancers" => "M3 12h18M8 12l6-7h7M8 12l6 7h7",
        "/apps" => "M4 4h6v6H4zM4 14h6v6H4zM14 14h6v6h-6zM17 4v6M14 7h6",
        "/images" => "M8 8h13v13H8zM4 16V4h12",
        "/network" => "M9 3h6v5H9zM3 16h6v5H3zM15 16h6v5h-6zM12 8v4M6 16v-4h12v4",
        "/databases" => "M4 6c0-4 16-4 16 0S4 10 4 6v12c0 4 16 4 16 0V6M4 12c0 4 16 4 16 0",
        "/volumes" => "M3 13l3-8h12l3 8v6H3zh18M7 16h1",
        "/backups" => "M3 4h18v5H3zM5 9v11h14V9M10 13h4",
        "/operations" => "M3 7l2 2 4-4M3 17l2 2 4-4M13 7h8M13 17h8",
        "/events" => "M3 12h4l3-8 4 16 3-8h4",
        "/users" => "M8 7a4 4 0 108 0 4 4 0 10-8 0M4 21c0-8 16-8 16 0",
        "/audit" => "M12 3l8 3q1 11-8 15Q3 17 4 6zM9 12l2 2 4-5",
        _ => "M4 6h1M9 6h11M4 12h1M9 12h11M4 18h1M9 18h11",
    }
}
