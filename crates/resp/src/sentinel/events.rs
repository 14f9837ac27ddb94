//! The messages that tell Sentinel clients how the master and the replicas have changed.

use super::Instance;

/// A channel and a message.
pub(super) type Event = (&'static str, String);

/// The state that this node last published to its clients.
#[derive(Default)]
pub(super) struct Announced {
    master: Option<Instance>,
    is_master_down: bool,
    replicas: Vec<Instance>,
    /// The replicas that have been announced as down.
    down: Vec<Instance>,
}

fn address(node: &Instance) -> String {
    format!("{} {}", node.address.0, node.address.1)
}

impl Announced {
    /// Returns the events that lead to this master, if one is ready, and these ready nodes.
    pub(super) fn update(&mut self, name: &str, master: Option<&Instance>, ready: &[Instance]) -> Vec<Event> {
        let mut events = Vec::new();
        let is_ready = |node: &Instance| ready.iter().any(|other| other.address == node.address);
        let Some(old) = self.master.as_ref().or(master).cloned() else { return events };
        if std::mem::replace(&mut self.is_master_down, !is_ready(&old)) == is_ready(&old) {
            events.push((
                if is_ready(&old) { "-sdown" } else { "+sdown" },
                format!("master {name} {}", address(&old)),
            ));
        }
        let new = master.unwrap_or(&old).clone();
        if new.address != old.address {
            events.push(("+switch-master", format!("{name} {} {}", address(&old), address(&new))));
            self.is_master_down = false;
        }
        let describe = |node: &Instance| {
            format!(
                "slave {}:{} {} @ {name} {}",
                node.address.0,
                node.address.1,
                address(node),
                address(&new)
            )
        };
        let before = std::mem::replace(&mut self.replicas, ready.to_vec());
        self.replicas.retain(|node| node.address != new.address);
        for lost in before.iter().filter(|node| !is_ready(node)) {
            events.push(("+sdown", describe(lost)));
            self.down.retain(|node| node.id != lost.id);
            self.down.push(lost.clone());
        }
        for added in self.replicas.iter().filter(|node| !before.contains(node)) {
            let has_returned = self.down.extract_if(.., |node| node == added).count() > 0;
            events.push((if has_returned { "-sdown" } else { "+slave" }, describe(added)));
        }
        self.master = Some(new);
        events
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_change_of_the_master_and_the_replicas_is_announced_once() {
        let node = |port: u16| {
            let address = ("h".to_owned(), port);
            Instance { id: port.to_string(), sentinel: address.clone(), address, is_this: false }
        };
        let mut announced = Announced::default();
        for (master, ready, expected) in [
            (Some(1), &[1, 2][..], &["+slave slave h:2 h 2 @ m h 1"][..]),
            (Some(1), &[1, 2], &[]),
            (None, &[2], &["+sdown master m h 1"]),
            (Some(2), &[2], &["+switch-master m h 1 h 2"]),
            (Some(2), &[2, 1], &["+slave slave h:1 h 1 @ m h 2"]),
            (Some(2), &[2], &["+sdown slave h:1 h 1 @ m h 2"]),
            (Some(2), &[2, 1], &["-sdown slave h:1 h 1 @ m h 2"]),
            (Some(1), &[2, 1], &["+switch-master m h 2 h 1", "+slave slave h:2 h 2 @ m h 1"]),
        ] {
            let ready = Vec::from_iter(ready.iter().copied().map(node));
            let events = announced.update("m", master.map(node).as_ref(), &ready);
            assert_eq!(
                Vec::from_iter(events.iter().map(|(channel, text)| format!("{channel} {text}"))),
                expected
            );
        }
    }
}
