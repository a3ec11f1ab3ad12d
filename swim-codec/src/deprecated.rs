//! Names of earlier releases. Programs that use them still compile.

use crate::{
    Addr, Ban, Certificate, CertificateOutcome, Challenger, Cookie, Epoch, Freshness, Header, Headers,
    KeyMismatch, KeyMismatches, Keyring, MemberId, Sequence, Windows,
};

/// Former form of [`CertificateOutcome`]. It is not an alias, because programs may import its variants.
#[deprecated(note = "use `CertificateOutcome`")]
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Met {
    /// [`CertificateOutcome::Known`].
    Before,
    /// [`CertificateOutcome::Accepted`].
    Now,
    /// [`CertificateOutcome::AcceptedAfterBan`].
    AfterBan,
    /// [`CertificateOutcome::Banned`].
    Banned(Ban),
    /// [`CertificateOutcome::Untrusted`].
    Untrusted,
}

impl Keyring {
    /// Former name of [`add_certificate`](Self::add_certificate).
    #[deprecated(note = "use `add_certificate`")]
    #[allow(deprecated, reason = "returns the former type")]
    pub fn meet(&mut self, certificate: &Certificate) -> Met {
        match self.add_certificate(certificate) {
            CertificateOutcome::Known => Met::Before,
            CertificateOutcome::Accepted => Met::Now,
            CertificateOutcome::AcceptedAfterBan => Met::AfterBan,
            CertificateOutcome::Banned(ban) => Met::Banned(ban),
            CertificateOutcome::Untrusted => Met::Untrusted,
        }
    }

    /// Former name of [`has_certificate`](Self::has_certificate).
    #[deprecated(note = "use `has_certificate`")]
    #[must_use]
    pub fn has_met(&self, member: MemberId) -> bool {
        self.has_certificate(member)
    }

    /// Former name of [`inherit_identity`](Self::inherit_identity).
    #[deprecated(note = "use `inherit_identity`")]
    pub fn replace(&mut self, former: &mut Self) {
        self.inherit_identity(former);
    }
}

impl KeyMismatches {
    /// Former name of [`should_report`](Self::should_report).
    #[deprecated(note = "use `should_report`")]
    pub fn is_news(&mut self, now: u64, period: u64, mismatch: KeyMismatch) -> bool {
        self.should_report(now, period, mismatch)
    }
}

impl Windows {
    /// Former name of [`record`](Self::record).
    #[deprecated(note = "use `record`")]
    pub fn judge(&mut self, header: &Header) -> Freshness {
        self.record(header)
    }
}

impl Challenger {
    /// Former name of [`verify`](Self::verify).
    #[deprecated(note = "use `verify`")]
    #[must_use]
    pub fn is_right(
        &self,
        cookie: Cookie,
        period: u64,
        heard: Option<Sequence>,
        header: &Header,
        from: &Addr,
    ) -> bool {
        self.verify(cookie, period, heard, header, from)
    }
}

impl Headers {
    /// Former name of [`set_epoch`](Self::set_epoch).
    #[deprecated(note = "use `set_epoch`")]
    pub const fn live_on(&mut self, epoch: Epoch) {
        self.set_epoch(epoch);
    }
}

#[cfg(test)]
mod tests {
    #![allow(deprecated, reason = "former names stay available")]

    use crate::Met::{self, Now};

    #[test]
    fn former_variants_work_in_imports_expressions_and_patterns() {
        let describe = |outcome: Met| match outcome {
            Met::Before => "known",
            Now => "accepted",
            Met::AfterBan => "accepted after a ban",
            Met::Banned(_) => "banned",
            _ => "untrusted",
        };
        let outcomes = [Met::Before, Now, Met::AfterBan, Met::Untrusted].map(describe);
        assert_eq!(outcomes, ["known", "accepted", "accepted after a ban", "untrusted"]);
    }
}
