//! State channels of a program: it notes its writes, and the values that it reads.

use std::collections::BTreeMap;

use super::Program;
use crate::laws::messages::Note;

/// The values that a program has noted.
#[derive(Default)]
pub(super) struct Channels {
    version: u64,
    values: BTreeMap<String, Vec<u8>>,
}

impl Program {
    /// Notes a write that the member has accepted.
    pub(crate) fn note_channel_write(&mut self, channel: &str, value: Option<&[u8]>) {
        let number = self.next_number();
        self.note(Note::ChannelWritten { number, channel: channel.into(), value: value.map(Vec::from) });
    }

    /// Notes the values that have changed since the last call.
    pub(super) fn read_channels(&mut self) {
        let node = self.talk.node();
        if self.channels.version == node.channels_version() {
            return;
        }
        self.channels.version = node.channels_version();
        for channel in node.channels("") {
            if self.channels.values.get(channel.name).is_none_or(|value| value != channel.value) {
                self.channels.values.insert(channel.name.into(), channel.value.into());
                self.notes
                    .push(Note::ChannelRead { channel: channel.name.into(), value: channel.value.into() });
            }
        }
    }
}
