//! Line icons on a grid of 16 by 16.

use maud::{Output, ToHtml, html};

#[derive(Clone, Copy, Debug)]
pub enum Icon {
    Backup,
    Check,
    Chevron,
    Clock,
    Cluster,
    Copy,
    Cross,
    Download,
    Eye,
    Fleet,
    Folder,
    Gauge,
    Info,
    Key,
    Lock,
    Member,
    Menu,
    Pause,
    Pencil,
    Plus,
    Progress,
    Pulse,
    Question,
    Record,
    Search,
    Star,
    Tenant,
    Theme,
    Trash,
    Warning,
}

impl Icon {
    fn path(self) -> String {
        let circled = |path: &str| format!("M8 1.75a6.25 6.25 0 1 0 0 12.5a6.25 6.25 0 1 0 0-12.5{path}");
        let path = match self {
            Icon::Check => return circled("M5.3 8.2l1.9 1.9l3.5-3.9"),
            Icon::Clock => return circled("M8 4.8V8l2.2 1.4"),
            Icon::Info => return circled("M8 7.5V11M8 5.1v.1"),
            Icon::Pause => return circled("M6.5 6v4M9.5 6v4"),
            Icon::Question => return circled("M6.3 6.4a1.7 1.7 0 1 1 2.6 1.4Q8 8.3 8 8.9M8 11.1v.1"),
            Icon::Theme => return circled("v12.5M8 6l3.2-3.2M8 9.5l5.2-5.2M8 13l6.1-6.1"),
            Icon::Backup => "M2 3h12v3H2zM3 6v7h10V6M6.5 8.7h3",
            Icon::Chevron => "M6 4l4 4l-4 4",
            Icon::Cluster => "M8 2l6 3l-6 3l-6-3zM2 8l6 3l6-3M2 11l6 3l6-3",
            Icon::Copy => "M5.5 5.5h8v8h-8zM10.5 5.5v-3h-8v8h3",
            Icon::Cross => "M5.4 1.8h5.2l3.6 3.6v5.2l-3.6 3.6H5.4l-3.6-3.6V5.4zM6 6l4 4M10 6l-4 4",
            Icon::Download => "M8 2.5v8M4.8 7.5L8 10.7l3.2-3.2M3 13.5h10",
            Icon::Eye => "M1.5 8Q4 3.5 8 3.5T14.5 8Q12 12.5 8 12.5T1.5 8M8 6.3a1.7 1.7 0 1 0 0 3.4a1.7 1.7 0 1 0 0-3.4",
            Icon::Fleet => "M2.5 2.5h4.2v4.2H2.5zM9.3 2.5h4.2v4.2H9.3zM2.5 9.3h4.2v4.2H2.5zM9.3 9.3h4.2v4.2H9.3z",
            Icon::Folder => "M2 4.3q0-1 1-1h3l1.6 1.7H13q1 0 1 1v5.7q0 1-1 1H3q-1 0-1-1z",
            Icon::Gauge => "M3.3 13a6.2 6.2 0 1 1 9.4 0zM8 9.5l2.3-3",
            Icon::Key => "M5.2 7.8a3 3 0 1 0 0 6a3 3 0 1 0 0-6M7.4 8.6L13.5 2.5M11.3 4.7l2 2",
            Icon::Lock => "M3.5 7.2h9v6.3h-9zM5.5 7.2V5a2.5 2.5 0 0 1 5 0v2.2",
            Icon::Member => "M2.5 3h11v4h-11zM2.5 9h11v4h-11zM5 5h.1M5 11h.1",
            Icon::Menu => "M2.5 4h11M2.5 8h11M2.5 12h11",
            Icon::Pencil => "M2.8 13.2l.7-3.2l7.3-7.3l2.5 2.5L6 12.5zM9.3 4.2l2.5 2.5",
            Icon::Plus => "M8 3v10M3 8h10",
            Icon::Progress => "M13.7 8A5.7 5.7 0 1 1 12 4M12.5 1.5v3h-3",
            Icon::Pulse => "M1.5 8h3l2-5l3 10l2-5h3",
            Icon::Record => "M3.8 2h5.4l3 3v9H3.8zM6.2 8h3.6M6.2 10.8h3.6",
            Icon::Search => "M7 2.5a4.5 4.5 0 1 0 0 9a4.5 4.5 0 1 0 0-9M10.3 10.3l3.2 3.2",
            Icon::Star => "M8 2l1.8 3.9l4.2.5l-3.1 2.9l.8 4.2L8 11.4l-3.7 2.1l.8-4.2L2 6.4l4.2-.5z",
            Icon::Tenant => "M8 2.3a2.7 2.7 0 1 0 0 5.4a2.7 2.7 0 1 0 0-5.4M2.8 13.7Q3.3 10 8 10t5.2 3.7",
            Icon::Trash => "M2.8 4.3h10.4M6.2 4.3V2.5h3.6v1.8M4.2 4.3l.6 9.2h6.4l.6-9.2",
            Icon::Warning => "M8 2l6.5 11.5h-13zM8 6.5v3M8 11.5v.1",
        };
        path.to_owned()
    }
}

impl ToHtml for Icon {
    fn append_html_to(&self, output: &mut Output) {
        output.push(html! { svg.icon viewBox="0 0 16 16" aria-hidden="true" { path d=(self.path()) {} } });
    }
}
