//! The subscriptions of one connection. A channel is authorised like a key, and a pattern like the prefix before its first wildcard.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use kvfleet_api::Code;
use kvfleet_redis::escape::{record_key, record_prefix};
use kvfleet_redis::glob;
use kvfleet_redis::reply::Reply;
use tokio::sync::mpsc;

use crate::app::{Action, App, Keys, Principal, SELF_ALIAS, UNTRACKED_BYTES, Verb};
use crate::limits::fair_share::Share;
use crate::protocol::problem::Failure;
use crate::redis::channels::{Channels, MAX_UNREAD_BYTES, Mail, Mailbox, Topic};

pub(super) struct Subscriptions {
    channels: Arc<Channels>,
    pub(super) topics: BTreeSet<Topic>,
    pub(super) bytes: usize,
    pub(super) mailbox: Arc<Mailbox>,
    mail: mpsc::UnboundedReceiver<Mail>,
    /// Whether a reply must be sent before any further message.
    pub(super) is_reply_due: bool,
    _slot: Share,
}

impl Subscriptions {
    pub(super) fn new(channels: Arc<Channels>, slot: Share) -> Self {
        let (mailbox, mail) = Mailbox::new();
        Subscriptions {
            channels,
            topics: BTreeSet::new(),
            bytes: 0,
            mailbox,
            mail,
            is_reply_due: false,
            _slot: slot,
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Waits for the next messages, up to the position of a reply. Fails once one has been dropped. Cancel-safe.
    pub(super) async fn receive(subscriptions: &mut Option<Self>) -> io::Result<Vec<Reply>> {
        let Some(this) = subscriptions.as_mut().filter(|this| !this.is_reply_due) else {
            return std::future::pending().await;
        };
        let (mut next, mut messages, mut bytes) = (this.mail.recv().await, Vec::new(), 0);
        if this.mailbox.has_overflowed() {
            return Err(io::ErrorKind::OutOfMemory.into());
        }
        while let Some(mail) = next {
            let Mail::Message(delivery) = mail else {
                this.is_reply_due = true;
                break;
            };
            let message = delivery.into_reply();
            bytes += message.size() as u64;
            messages.push(message);
            next = (bytes < UNTRACKED_BYTES / 2).then(|| this.mail.try_recv().ok()).flatten();
        }
        Ok(messages)
    }

    /// Fails if the subscriber has lost a message or the access to a channel.
    pub(super) async fn check(&self, app: &App, principal: &Principal) -> Result<(), Failure> {
        if self.mailbox.has_overflowed() {
            return Err(Failure::new(
                Code::RequestTooLarge,
                format!("more than {MAX_UNREAD_BYTES} bytes of messages are unread"),
            ));
        }
        admit(app, principal, &self.topics).await
    }
}

impl Drop for Subscriptions {
    fn drop(&mut self) {
        self.mail.close();
        self.topics.iter().for_each(|topic| self.channels.unsubscribe(topic, &self.mailbox));
    }
}

pub(super) async fn admit(app: &App, principal: &Principal, topics: &BTreeSet<Topic>) -> Result<(), Failure> {
    for topic in topics {
        let prefix = match topic {
            Topic::Channel(channel) => record_key(0, channel),
            Topic::Pattern(pattern) => record_prefix(0, &glob::literal_prefix(pattern)),
        };
        app.admit_part(
            principal,
            Action::new(SELF_ALIAS, Verb::Get, Keys::One(&prefix), 0),
            app.deadline(None)?,
        )
        .await?;
        tokio::task::consume_budget().await;
    }
    Ok(())
}
