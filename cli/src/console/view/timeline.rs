//! Draws a period of recovery points on a time axis. Positions are percentages, so that text keeps its size in any width.

use k8s_openapi::jiff::Timestamp;
use maud::{Html, html};

use super::{component::Tone, icon::Icon, units};

const DAY: i64 = 86_400;
/// Round intervals in seconds.
const STEPS: [i64; 14] = [1, 5, 15, 30, 60, 120, 300, 900, 1_800, 3_600, 7_200, 10_800, 21_600, 43_200];
const MAX_TICKS: i64 = 8;
const MAX_LINKS: i64 = 200;

pub struct Timeline {
    pub start: Timestamp,
    /// The end of the recovery points.
    pub covered_until: Timestamp,
    pub end: Timestamp,
    pub chosen: Option<Timestamp>,
    pub events: Vec<TimelineEvent>,
}

pub struct TimelineEvent {
    pub label: &'static str,
    pub icon: Icon,
    pub tone: Tone,
    pub time: Timestamp,
}

impl Timeline {
    fn seconds(&self) -> i64 {
        (self.end.as_second() - self.start.as_second()).max(1)
    }

    fn width(&self, seconds: i64) -> String {
        format!("{:.2}%", (100.0 * seconds as f64 / self.seconds() as f64).clamp(0.0, 100.0))
    }

    fn x(&self, time: Timestamp) -> String {
        self.width(time.as_second() - self.start.as_second())
    }

    /// Returns a round interval that divides the axis into at most `limit` parts.
    fn step(&self, limit: i64) -> i64 {
        let least = self.seconds() / limit + 1;
        STEPS.into_iter().find(|step| *step >= least).unwrap_or((least / DAY + 1) * DAY)
    }

    /// Returns the multiples of `step` from the start to `last`.
    fn times(&self, step: i64, last: Timestamp) -> impl Iterator<Item = Timestamp> {
        let multiples = (self.start.as_second() + step - 1) / step..=last.min(self.end).as_second() / step;
        multiples.filter_map(move |multiple| Timestamp::from_second(multiple * step).ok())
    }

    /// `url` returns the link that chooses a time.
    pub fn render(&self, url: impl Fn(Timestamp) -> String) -> Html {
        let tick_step = self.step(MAX_TICKS);
        let link_step = self.step(MAX_LINKS);
        let remaining = |time: Timestamp| self.covered_until.as_second() - time.as_second();
        let missing = -remaining(self.end);
        let axis = self.start..=self.end;
        let minute = |time: Timestamp| time.strftime("%b %-d, %R").to_string();
        html! { figure.timeline {
            // The legend and the form have the same content for a keyboard or a screen reader.
            svg aria-hidden="true" {
                g { @for (index, time) in self.times(tick_step, self.end).enumerate() {
                    line.tick x1=(self.x(time)) x2=(self.x(time)) y1="64" y2="74" {}
                    text.minor[index % 2 == 1] x=(self.x(time)) y="89" text-anchor="middle" { (tick_label(time, tick_step)) }
                } }
                rect.period.accent y="36" height="28" rx="4" width=(self.x(self.covered_until)) {}
                @if missing > 0 {
                    rect.period.warning x=(self.x(self.covered_until)) y="36" height="28" rx="4" width=(self.width(missing)) {}
                }
                g { @for event in self.events.iter().filter(|event| axis.contains(&event.time)) {
                    svg.event.(event.tone.class()) x=(self.x(event.time)) {
                        title { (event.label) ": " (event.time.to_string()) }
                        line y1="24" y2="36" {}
                        circle cy="14" r="9" {}
                        svg x="-8" y="6" width="16" height="16" { (event.icon) }
                    }
                } }
                g { @for time in self.times(link_step, self.covered_until) {
                    a href=(url(time)) tabindex="-1" {
                        title { (time.to_string()) }
                        rect x=(self.x(time)) y="36" height="28" width=(self.width(link_step.min(remaining(time)))) {}
                    }
                } }
                @if let Some(x) = self.chosen.filter(|time| axis.contains(time)).map(|time| self.x(time)) {
                    g.chosen { line x1=(x) x2=(x) y1="31" y2="69" {} circle cx=(x) cy="69" r="3" {} }
                }
            }
            ul.legend {
                li.accent { i {} span { "Backed up" } b { (minute(self.start)) " to " (minute(self.covered_until)) } }
                @if missing > 0 { li.warning { i {} span { "Incomplete since" } b { (minute(self.covered_until)) } } }
                @for event in &self.events {
                    li.(event.tone.class()) { (event.icon) span { (event.label) } b { (units::time(Some(event.time))) } }
                }
            }
        } }
    }
}

fn tick_label(time: Timestamp, step: i64) -> String {
    let format = match step {
        ..60 => "%T",
        _ if step > 31 * DAY => "%b %Y",
        _ if time.as_second() % DAY == 0 => "%b %-d",
        _ => "%R",
    };
    time.strftime(format).to_string()
}
