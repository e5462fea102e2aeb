//! The document that every URL loads, and the navigation around a page.

use maud::{DOCTYPE, Html, html};

use super::{
    component::{empty, placeholder},
    icon::Icon,
};

/// A link of the sidebar or of the breadcrumbs.
pub struct Link {
    pub icon: Icon,
    pub text: String,
    pub url: String,
}

impl Link {
    pub fn new(icon: Icon, text: &str, url: String) -> Self {
        let text = text.to_owned();
        Link { icon, text, url }
    }
}

/// A titled group of links in the sidebar.
pub struct Section {
    pub kind: &'static str,
    pub name: String,
    pub links: Vec<Link>,
}

/// Holds no data, so it needs no secret.
pub fn document() -> Html {
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { "kvfleet" }
                link rel="icon" href="/assets/icon.svg";
                link rel="stylesheet" href="/assets/console.css";
                script type="module" src="/assets/console.js" blocking="render" {}
            }

            body {
                button.skip #skip { "Skip to content" }
                aside.sidebar #sidebar {
                    a.brand href="/" { img src="/assets/icon.svg" alt="" width="24" height="24"; "kvfleet" span { "Console" } }
                    nav #navigation aria-label="Pages" {}
                    footer {
                        p.keys { kbd { "/" } " search " kbd { "j" } kbd { "k" } " move " kbd { "↵" } " open" }
                        div #session {}
                    }
                }

                .content {
                    header.topbar {
                        button.button.square #menu aria-label="Menu" aria-controls="sidebar" aria-expanded="false" { (Icon::Menu) }
                        nav #breadcrumbs aria-label="Breadcrumbs" {}
                        div #context {}
                        button.button.square #theme aria-label="Switch theme" title="Switch theme" { (Icon::Theme) }
                    }
                    p.stale #offline hidden { (Icon::Clock) span {} }
                    main #main tabindex="-1" { (placeholder()) noscript { "The console needs JavaScript." } }
                }

                dialog #dialog aria-labelledby="dialog-title" {}
                div #toast role="status" {}
                template #signed-out {
                    (empty(Icon::Lock, "This browser is not signed in", "Open the latest link that `kubectl kv console` printed."))
                }
            }
        }
    }
}

/// `current` is the URL of the page, without the state of its lists.
pub fn navigation(sections: &[Section], current: &str) -> Html {
    html! { @for section in sections {
        section data-key=(section.kind) {
            @if !section.name.is_empty() { h2 { span { (section.kind) } b { (section.name) } } }
            @for link in &section.links {
                a href=(link.url) aria-current=[(link.url == current).then_some("page")] { (link.icon) span { (link.text) } }
            }
        }
    } }
}

pub fn breadcrumbs(links: &[Link]) -> Html {
    html! { ol { @for (index, link) in links.iter().enumerate() {
        li { a href=(link.url) aria-current=[(index + 1 == links.len()).then_some("page")] { (link.icon) span { (link.text) } } }
    } } }
}
