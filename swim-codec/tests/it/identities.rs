//! Identities: frames between two members, certificates, bans, and their files.

use swim_codec::{
    Ban, BanOutcome, CertificateOutcome, Document, Fingerprint, Header, Identity, InvalidDocument, Key,
    Keyring, Message, Name, Nonce, OpenError, OperatorKey, Ping, Proof, Proofs,
};

use crate::samples::{cluster, header, keys, member};

fn operator() -> OperatorKey {
    OperatorKey::new([7; 32], 5)
}

fn identity(of: &str, issued: u64) -> Identity {
    operator().identity(Name::new(of).unwrap(), [of.as_bytes()[0]; 32], issued)
}

fn keyring(key: &Key, of: &str) -> Keyring {
    let mut keyring = Keyring::sealed(key.clone());
    keyring.set_identity(identity(of, 1), true).unwrap();
    keyring
}

fn ban(of: &str, at: u64) -> Ban {
    operator().ban(Name::new(of).unwrap(), at)
}

/// Returns a frame that alice has sealed for bob alone, if she has his certificate.
fn seal_for_bob(alice: &mut Keyring) -> Vec<u8> {
    let mut buf = Vec::new();
    let mut frame = alice.frame_to(member("bob"), &header(), 1400, &mut buf);
    assert!(frame.push_payload(&[b"secret"]));
    frame.seal();
    buf
}

#[test]
fn a_frame_between_two_members_cannot_be_opened_by_a_third() {
    for key in keys() {
        let [mut alice, mut bob, mut carol] = ["alice", "bob", "carol"].map(|of| keyring(&key, of));
        let for_all = seal_for_bob(&mut alice);
        assert!(!Header::is_of_pair(&for_all) && bob.open(cluster(), &mut for_all.clone()).is_ok());
        assert_eq!(alice.add_certificate(identity("bob", 1).certificate()), CertificateOutcome::Accepted);
        let frame = seal_for_bob(&mut alice);
        assert_eq!(frame.len(), alice.overhead() + 8, "sealing for one member takes no more bytes");
        assert!(Header::is_of_pair(&frame));
        assert_eq!(
            bob.open(cluster(), &mut frame.clone()),
            Err(OpenError::UnknownSeal),
            "bob has no certificate of alice"
        );
        for other in [&mut bob, &mut carol] {
            assert_eq!(
                other.add_certificate(identity("alice", 1).certificate()),
                CertificateOutcome::Accepted
            );
            assert_eq!(other.add_certificate(identity("alice", 1).certificate()), CertificateOutcome::Known);
        }
        for _ in 0..2 {
            assert!(bob.open(cluster(), &mut frame.clone()).is_ok());
            assert_eq!(carol.open(cluster(), &mut frame.clone()), Err(OpenError::BadTag));
        }
        assert_eq!(Keyring::sealed(key).open(cluster(), &mut frame.clone()), Err(OpenError::UnknownSeal));
    }
}

#[test]
fn removing_a_shared_key_revokes_its_pairwise_subkeys() {
    let [old, other, _] = keys();
    let new = Key::from_bytes([9; 32]);
    let [mut alice, mut bob] = ["alice", "bob"].map(|of| keyring(&old, of));
    alice.add_certificate(identity("bob", 1).certificate());
    bob.add_certificate(identity("alice", 1).certificate());
    let mut replaced = Keyring::sealed(new);
    replaced.inherit_identity(&mut bob);
    assert!(replaced.has_certificate(member("alice")) && replaced.requires_identity());
    assert_eq!(replaced.open(cluster(), &mut seal_for_bob(&mut alice)), Err(OpenError::UnknownKey(old.id())));
    assert_eq!(other.id(), old.id(), "the same id, for another suite");
}

#[test]
fn a_certificate_is_accepted_if_it_is_signed_by_the_operator_and_the_latest() {
    let mut alice = keyring(&keys()[0], "alice");
    let foreign = OperatorKey::new([8; 32], 0).identity(Name::new("bob").unwrap(), [1; 32], 9);
    assert_eq!(alice.add_certificate(foreign.certificate()), CertificateOutcome::Untrusted);
    assert_eq!(alice.add_certificate(identity("bob", 3).certificate()), CertificateOutcome::Accepted);
    assert_eq!(alice.add_certificate(identity("bob", 2).certificate()), CertificateOutcome::Known);
    assert_eq!(
        Keyring::sealed(keys()[0].clone()).add_certificate(identity("bob", 3).certificate()),
        CertificateOutcome::Untrusted
    );
}

#[test]
fn a_ban_revokes_earlier_certificates() {
    let mut alice = keyring(&keys()[0], "alice");
    alice.add_certificate(identity("bob", 3).certificate());
    assert_eq!(alice.ban(&ban("bob", 4)), BanOutcome::ShutOut);
    assert!(alice.is_banned(member("bob")) && !alice.has_certificate(member("bob")));
    assert_eq!([3, 4].map(|at| alice.ban(&ban("bob", at))), [BanOutcome::Known; 2]);
    assert_eq!(
        alice.add_certificate(identity("bob", 4).certificate()),
        CertificateOutcome::Banned(ban("bob", 4))
    );
    assert_eq!(alice.add_certificate(identity("bob", 5).certificate()), CertificateOutcome::AcceptedAfterBan);
    assert!(!alice.is_banned(member("bob")));
    assert_eq!(alice.ban(&ban("bob", 4)), BanOutcome::Outlived { issued: 5 });
    assert_eq!(alice.ban(&ban("alice", 9)), BanOutcome::ShutOut);
    assert!(alice.is_banned(member("alice")));
}

#[test]
fn an_identity_outlives_earlier_bans_also_after_its_member_is_forgotten() {
    let (mut alice, bob) = (keyring(&keys()[0], "alice"), identity("bob", 5));
    alice.add_certificate(bob.certificate());
    assert_eq!(alice.ban(&ban("bob", 3)), BanOutcome::Outlived { issued: 5 });
    alice.forget(member("bob"));
    assert!(!alice.is_banned(member("bob")));
    assert_eq!(alice.bans().collect::<Vec<_>>(), [(&ban("bob", 3), Some(bob.certificate()))]);
    assert_eq!(alice.ban(&ban("bob", 4)), BanOutcome::Outlived { issued: 5 });
    assert_eq!(alice.ban(&ban("bob", 5)), BanOutcome::ShutOut);
    assert!(alice.is_banned(member("bob")));
}

#[test]
fn certificates_and_bans_survive_a_round_trip() {
    let proofs =
        [Proof::Certificate(identity("bob", 1 << 40).certificate().clone()), Proof::Ban(ban("eve", 300))];
    let (mut keyring, mut buf) = (Keyring::plain(), Vec::new());
    let mut frame = keyring.frame(&header(), 1400, &mut buf);
    assert!(proofs.iter().all(|proof| frame.push_proof(proof)));
    frame.seal();
    let frame = keyring.open(cluster(), &mut buf).unwrap();
    assert_eq!(Proofs::new(frame.body).map(Result::unwrap).collect::<Vec<_>>(), proofs);
    assert_eq!(frame.messages().next(), None);
    for end in 1..frame.body.len() {
        let read = Proofs::new(&frame.body[..end]).filter(Result::is_ok).count();
        assert!(read <= 1, "cut at {end}");
    }
}

#[test]
fn documents_are_parsed_as_editors_save_them() {
    let text = identity("db 1", 77).to_text();
    let as_saved = [
        text.to_string(),
        text.replace('\n', "\r\n"),
        format!("# for db 1\n\n  {}\n", text.replace('\n', "\n\t").replace(" = ", "=")),
        text.to_uppercase()
            .replace("SWIM IDENTITY", "swim identity")
            .replace("DB 1", "db 1")
            .replace("NAME", "name")
            .replace("ISSUED", "issued")
            .replace("OPERATOR", "operator")
            .replace("SIGNATURE", "signature")
            .replace("SECRET", "secret"),
    ];
    for text in as_saved {
        let read: Identity = text.parse().unwrap_or_else(|why| panic!("{why}: {text:?}"));
        assert_eq!((read.name().as_str(), read.issued()), ("db 1", 77));
        assert_eq!(read.operator(), operator().operator());
    }
    let read: OperatorKey = operator().to_text().parse().unwrap();
    assert_eq!((read.operator(), read.created()), (operator().operator(), 5));
    assert_eq!(ban("eve", 3).to_string().parse(), Ok(ban("eve", 3)));
}

#[test]
fn errors_name_the_invalid_field_and_contain_no_secret() {
    let text = identity("db-1", 77).to_text();
    let wrong = |text: &str| text.parse::<Identity>().unwrap_err();
    assert_eq!(wrong(&text.replace("db-1", "db-2")), InvalidDocument::Damaged);
    assert_eq!(wrong(&text.replace("issued = 77", "issued = 78")), InvalidDocument::Damaged);
    assert_eq!(wrong(&text.replace("issued = 77", "")), InvalidDocument::Field("issued"));
    assert_eq!(wrong(&text.replace("secret = 6", "secret = ")), InvalidDocument::Field("secret"));
    assert_eq!(wrong(&operator().to_text()), InvalidDocument::IsOperatorKey);
    assert_eq!(wrong(&ban("db-1", 3).to_string()), InvalidDocument::IsBan);
    assert_eq!(wrong(""), InvalidDocument::NoDocument);
    assert_eq!(wrong("0123456789abcdef"), InvalidDocument::NoDocument);

    let document: Document = text.parse().unwrap();
    let (shown, key) = (format!("{document:?}"), format!("{:?}", operator()));
    assert!(
        !shown.contains("64646464") && !shown.contains("100, 100") && !key.contains("7, 7"),
        "{shown} {key}"
    );
}

/// The frames have the header of `golden.txt`, and the identities are those described on the page.
#[test]
fn the_documentation_shows_a_certificate_a_ban_and_a_frame_between_two_members() {
    let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/wire.md")).unwrap();
    let issued = 1_700_000_000_000;
    let [alice, bob] = [("alice", 0xa1), ("bob", 0xb0)]
        .map(|(of, secret)| operator().identity(Name::new(of).unwrap(), [secret; 32], issued));
    let mut buf = Vec::new();
    let mut plain = Keyring::plain();
    for proof in [Proof::Certificate(alice.certificate().clone()), Proof::Ban(ban("alice", issued))] {
        let mut frame = plain.frame(&header(), 1400, &mut buf);
        assert!(frame.push_proof(&proof));
        frame.seal();
        let body = plain.open(cluster(), &mut buf).unwrap().body.to_vec();
        let shown = hex_lines(&body);
        assert!(page.contains(&shown), "{shown}");
        buf.clear();
    }
    for key in keys() {
        let mut keyring = Keyring::sealed(key);
        keyring.set_identity(alice.clone(), false).unwrap();
        assert_eq!(keyring.add_certificate(bob.certificate()), CertificateOutcome::Accepted);
        let mut frame = keyring.frame_to(member("bob"), &header(), 1400, &mut buf);
        let (nonce, fingerprint) =
            (Nonce::from_u64(0x0102_0304_0506_0708), Fingerprint::from_u64(0xf1f2_f3f4_f5f6_f7f8));
        assert!(frame.push(&Message::Ping(Ping { nonce, fingerprint })));
        frame.seal();
        let shown = hex_lines(&buf[36..]);
        assert!(page.contains(&shown), "{:x} {shown}", buf[2]);
        buf.clear();
    }
}

fn hex_lines(bytes: &[u8]) -> String {
    let line = |line: &[u8]| line.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    bytes.chunks(32).map(line).collect::<Vec<_>>().join("\n")
}
