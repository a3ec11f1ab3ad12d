//! Buggify, as in FoundationDB: rare but legal choices of a node are made often and at random, so that a search soon
//! reaches the code behind them. `--cfg buggify` compiles them in, and `Node::buggify` enables some. They must not
//! break a guarantee.

use swim_codec::FrameWriter;

macro_rules! sites {
    ($($site:ident)*) => {
        /// A place in the code with such a choice. Its name is the behaviour of the node.
        #[derive(Clone, Copy, Debug)]
        #[repr(u8)]
        pub(crate) enum Site {
            $($site),*
        }

        /// Names of all sites, in the order of their declaration.
        #[cfg(buggify)]
        pub const SWITCHES: &[&str] = &[$(stringify!($site)),*];
    };
}

sites! {
    HasNoRoomToSend
    SpeaksALaterVersion
    HasNoStream
    HasNoQuestionLeft
    IgnoresADigest
    MendsByStream
    WantsNothing
    ChallengesAgain
}

/// The sites that are enabled in one node: none by default.
#[derive(Default)]
pub(crate) struct Switches {
    #[cfg(buggify)]
    drawn: Option<drawn::Drawn>,
}

impl Switches {
    /// Returns whether to make the choice now.
    #[cfg(not(buggify))]
    #[inline(always)]
    pub(crate) const fn fires(&self, _: Site) -> bool {
        false
    }

    #[cfg(buggify)]
    pub(crate) fn fires(&self, site: Site) -> bool {
        self.drawn.as_ref().is_some_and(|drawn| drawn.fires(site))
    }

    /// Adds a message of a reserved kind, as a later version of the protocol may.
    #[inline(always)]
    pub(crate) fn push_reserved_message(&self, frame: &mut FrameWriter<'_>) {
        if self.fires(Site::SpeaksALaterVersion) {
            self.push_reserved(frame);
        }
    }

    #[cfg(not(buggify))]
    const fn push_reserved(&self, _: &mut FrameWriter<'_>) {}

    #[cfg(buggify)]
    fn push_reserved(&self, frame: &mut FrameWriter<'_>) {
        self.drawn.iter().for_each(|drawn| drawn.push_reserved(frame));
    }
}

#[cfg(buggify)]
pub use drawn::fired;

#[cfg(buggify)]
mod drawn {
    use core::cell::RefCell;
    use core::sync::atomic::{AtomicU64, Ordering};

    use swim_codec::FrameWriter;

    use super::{SWITCHES, Site, Switches};
    use crate::rng::Rng;

    /// An enabled site fires one in this many times, on average.
    const ONE_IN: usize = 4;

    /// Reserved kinds of messages: the last of each range, because new kinds take the first that is free.
    const RESERVED: [u8; 7] = [15, 31, 47, 63, 79, 95, 255];
    /// Maximum length of such a message, in bytes.
    const LEN_MAX: usize = 200;

    /// Number of times that each site has fired in this process.
    static FIRED: [AtomicU64; SWITCHES.len()] = [const { AtomicU64::new(0) }; SWITCHES.len()];

    pub(super) struct Drawn {
        is_on: [bool; SWITCHES.len()],
        rng: RefCell<Rng>,
    }

    impl Drawn {
        pub(super) fn fires(&self, site: Site) -> bool {
            let fires = self.is_on[site as usize] && self.rng.borrow_mut().below(ONE_IN) == 0;
            if fires {
                FIRED[site as usize].fetch_add(1, Ordering::Relaxed);
            }
            fires
        }

        pub(super) fn push_reserved(&self, frame: &mut FrameWriter<'_>) {
            let mut rng = self.rng.borrow_mut();
            let kind = RESERVED[rng.below(RESERVED.len())];
            let _fits = frame.push_reserved(kind, &[kind; LEN_MAX][rng.below(LEN_MAX)..]);
        }
    }

    impl Switches {
        /// Enables the sites with these names.
        pub(crate) fn draw(seed: [u8; 32], names: &[impl AsRef<str>]) -> Self {
            let mut is_on = [false; SWITCHES.len()];
            for (is_on, switch) in is_on.iter_mut().zip(SWITCHES) {
                *is_on = names.iter().any(|name| name.as_ref() == *switch);
            }
            Self { drawn: Some(Drawn { is_on, rng: RefCell::new(Rng::new(seed)) }) }
        }
    }

    /// Returns the name of each site, and how often it has fired in this process.
    pub fn fired() -> impl Iterator<Item = (&'static str, u64)> {
        SWITCHES.iter().copied().zip(FIRED.iter().map(|count| count.load(Ordering::Relaxed)))
    }
}
