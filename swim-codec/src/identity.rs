//! Member identities: an operator certifies which public key belongs to which name.
//!
//! Two members that know each other's certificate compute the same secret by X25519, and no other member can. A frame
//! sealed with it is proven to come from the sender that it names.
//!
//! Identities, bans and operator keys are stored as text documents: a title, then one line for each field.
//!
//! ```text
//! swim identity
//! name = db-1
//! issued = 1797870000000
//! operator = 64 hexadecimal digits
//! signature = 128 hexadecimal digits
//! secret = 64 hexadecimal digits
//! ```

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::{self, Write};
use core::str::FromStr;

use ed25519_dalek::{Signature, Signer, SigningKey, VerifyingKey};
use x25519_dalek::{X25519_BASEPOINT_BYTES, x25519};
use zeroize::{Zeroize, Zeroizing};

use crate::frame::FrameWriter;
use crate::id::{Hex, MemberId, Name, decode_hex};
use crate::message::{Malformed, messages};
use crate::wire::{Fields, Reader, Writer};

/// The identity of one member: its certificate and the secret key that belongs to it. `swim keygen --member` writes
/// one.
///
/// The secret is wiped from memory when dropped, and never printed.
#[derive(Clone)]
pub struct Identity {
    pub(crate) name: Name,
    pub(crate) operator: Operator,
    pub(crate) certificate: Certificate,
    pub(crate) secret: SecretKey,
}

impl Identity {
    /// Returns the name of the member.
    #[must_use]
    pub const fn name(&self) -> &Name {
        &self.name
    }

    /// Returns when the identity was issued, in milliseconds since 1970 on the operator's clock.
    #[must_use]
    pub const fn issued(&self) -> u64 {
        self.certificate.issued
    }

    /// Returns the operator that issued the identity. All members of a cluster need the same one.
    #[must_use]
    pub const fn operator(&self) -> Operator {
        self.operator
    }

    /// Returns the public part, which other members receive.
    #[must_use]
    pub const fn certificate(&self) -> &Certificate {
        &self.certificate
    }
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, operator, certificate, .. } = self;
        let mut debug = f.debug_struct("Identity");
        debug.field("name", name).field("operator", operator).field("certificate", certificate);
        debug.finish_non_exhaustive()
    }
}

/// The public part of an [`Identity`], signed by the operator. Any member may forward it.
// All certificates have the same length, so a response with one is never longer than a request with one.
#[derive(Clone, PartialEq, Eq)]
pub struct Certificate {
    pub(crate) member: MemberId,
    pub(crate) key: [u8; 32],
    pub(crate) issued: u64,
    pub(crate) signature: [u8; 64],
}

impl Certificate {
    /// Returns the id of the certified member.
    #[must_use]
    pub const fn member(&self) -> MemberId {
        self.member
    }

    /// Returns when the certificate was issued, in milliseconds since 1970 on the operator's clock.
    #[must_use]
    pub const fn issued(&self) -> u64 {
        self.issued
    }
}

impl fmt::Debug for Certificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { member, issued, .. } = self;
        f.debug_struct("Certificate").field("member", member).field("issued", issued).finish_non_exhaustive()
    }
}

/// Revokes all identities of a member that were issued until a given time. Signed by the operator.
#[derive(Clone, PartialEq, Eq)]
pub struct Ban {
    pub(crate) name: Name,
    pub(crate) at: u64,
    pub(crate) signature: [u8; 64],
}

impl Ban {
    /// Returns the name of the banned member.
    #[must_use]
    pub const fn name(&self) -> &Name {
        &self.name
    }

    /// Returns when the ban was signed, in milliseconds since 1970 on the operator's clock.
    #[must_use]
    pub const fn at(&self) -> u64 {
        self.at
    }
}

impl fmt::Debug for Ban {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ban").field("name", &self.name).field("at", &self.at).finish_non_exhaustive()
    }
}

/// The X25519 secret key of a member.
// Boxed, like `PairSecret`, because moving an inline secret would leave a copy on the stack.
#[derive(Clone)]
pub(crate) struct SecretKey(Box<Zeroizing<[u8; 32]>>);

/// The secret shared by two members.
#[derive(Clone)]
pub(crate) struct PairSecret(Box<Zeroizing<[u8; 32]>>);

impl SecretKey {
    pub(crate) fn new(mut bytes: [u8; 32]) -> Self {
        let secret = Self(Box::new(Zeroizing::new(bytes)));
        bytes.zeroize();
        secret
    }

    pub(crate) fn public(&self) -> [u8; 32] {
        x25519(**self.0, X25519_BASEPOINT_BYTES)
    }

    pub(crate) fn diffie_hellman(&self, peer: &Certificate) -> PairSecret {
        PairSecret(Box::new(Zeroizing::new(x25519(**self.0, peer.key))))
    }

    pub(crate) fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }
}

impl PairSecret {
    pub(crate) fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }
}

/// The Ed25519 key with which an operator signs [identities](Identity) and [bans](Ban). Keep it off the hosts of the
/// cluster.
///
/// The secret is wiped from memory when dropped, and never printed.
#[derive(Clone)]
pub struct OperatorKey {
    // Boxed, because moving an inline secret would leave a copy on the stack.
    signing: Box<SigningKey>,
    created: u64,
}

impl OperatorKey {
    /// Creates a key from 32 bytes of a cryptographic random number generator. `now` is in milliseconds since 1970.
    #[must_use]
    pub fn new(mut bytes: [u8; 32], now: u64) -> Self {
        let signing = Box::new(SigningKey::from_bytes(&bytes));
        bytes.zeroize();
        Self { signing, created: now }
    }

    /// Returns the public key, with which members verify signatures.
    #[must_use]
    pub fn operator(&self) -> Operator {
        Operator(self.signing.verifying_key().to_bytes())
    }

    /// Returns when the key was created, in milliseconds since 1970. Before signing, check that the clock is not behind
    /// it.
    #[must_use]
    pub const fn created(&self) -> u64 {
        self.created
    }

    pub(crate) fn secret(&self) -> &[u8; 32] {
        self.signing.as_bytes()
    }

    /// Issues an identity to the member `name`. `secret` is 32 bytes of a cryptographic random number generator, and
    /// `now` in milliseconds since 1970.
    #[must_use]
    pub fn identity(&self, name: Name, secret: [u8; 32], now: u64) -> Identity {
        let secret = SecretKey::new(secret);
        let key = secret.public();
        let (member, issued) = (name.id(), now);
        let signature = self.signing.sign(&certificate_statement(member, &key, issued)).to_bytes();
        let certificate = Certificate { member, key, issued, signature };
        Identity { name, operator: self.operator(), certificate, secret }
    }

    /// Revokes all identities of the member `name` that were issued until `now`, in milliseconds since 1970.
    #[must_use]
    pub fn ban(&self, name: Name, now: u64) -> Ban {
        let signature = self.signing.sign(&ban_statement(&name, now)).to_bytes();
        Ban { name, at: now, signature }
    }
}

impl fmt::Debug for OperatorKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OperatorKey").field("operator", &self.operator()).finish_non_exhaustive()
    }
}

/// The public key of an operator, printed as 64 hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Operator(pub(crate) [u8; 32]);

impl Operator {
    pub(crate) fn verify_certificate(&self, certificate: &Certificate) -> bool {
        let Certificate { member, key, issued, signature } = certificate;
        self.verify(&certificate_statement(*member, key, *issued), signature)
    }

    pub(crate) fn verify_ban(&self, ban: &Ban) -> bool {
        self.verify(&ban_statement(&ban.name, ban.at), &ban.signature)
    }

    fn verify(&self, statement: &[u8], signature: &[u8; 64]) -> bool {
        let key = VerifyingKey::from_bytes(&self.0);
        key.is_ok_and(|key| key.verify_strict(statement, &Signature::from_bytes(signature)).is_ok())
    }
}

impl fmt::Display for Operator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", Hex(&self.0))
    }
}

impl fmt::Debug for Operator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Operator({self})")
    }
}

// The signed statements start with different labels, so that the signature of one is never valid for the other.

fn certificate_statement(member: MemberId, key: &[u8; 32], issued: u64) -> Vec<u8> {
    [b"swim identity ", &member.as_bytes()[..], &key[..], &issued.to_be_bytes()].concat()
}

fn ban_statement(name: &Name, at: u64) -> Vec<u8> {
    [b"swim ban ", &at.to_be_bytes()[..], name.as_str().as_bytes()].concat()
}

/// A signed statement of an operator, as members forward it. Its signature is not verified yet.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Proof {
    /// Certifies the public key of a member.
    Certificate(Certificate),
    /// Bans a member.
    Ban(Ban),
}

/// Kinds of messages with a proof. Members that do not support identities skip them.
mod kind {
    pub(super) const CERTIFICATE: u8 = 82;
    pub(super) const BAN: u8 = 83;
}

messages! {
    /// An iterator over the certificates and bans in a frame's body. Skips all other kinds, and ends after the first
    /// malformed message.
    pub Proofs<'a>: Proof = read
}

fn read(kind: u8, bytes: &[u8]) -> Result<Option<Proof>, Malformed> {
    let mut from = Reader::new(bytes);
    let proof = match kind {
        kind::CERTIFICATE => {
            let (member, key) = (MemberId::from_bytes(from.array()?), from.array()?);
            let (issued, signature) = (u64::from_be_bytes(from.array()?), from.array()?);
            Proof::Certificate(Certificate { member, key, issued, signature })
        }
        kind::BAN => {
            let name = <&str as Fields<'_>>::read(&mut from)?;
            let name = Name::new(name).map_err(|_| Malformed::OverLimit)?;
            Proof::Ban(Ban { name, at: from.varint()?, signature: from.array()? })
        }
        _ => return Ok(None),
    };
    if from.rest().is_empty() { Ok(Some(proof)) } else { Err(Malformed::TrailingBytes) }
}

impl Proof {
    pub(crate) fn write(&self, to: &mut Writer<'_>) {
        match self {
            Self::Certificate(Certificate { member, key, issued, signature }) => {
                to.message(kind::CERTIFICATE, |to| {
                    to.put(member.as_bytes());
                    to.put(key);
                    to.put(&issued.to_be_bytes());
                    to.put(signature);
                });
            }
            Self::Ban(Ban { name, at, signature }) => to.message(kind::BAN, |to| {
                to.bytes(name.as_str().as_bytes());
                to.varint(*at);
                to.put(signature);
            }),
        }
    }
}

impl FrameWriter<'_> {
    /// Appends a certificate or a ban. Returns `false`, and appends nothing, if it does not fit.
    #[must_use]
    pub fn push_proof(&mut self, proof: &Proof) -> bool {
        self.append(|writer| proof.write(writer))
    }
}

/// The content of a file that an operator creates.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Document {
    /// The key of an operator.
    OperatorKey(OperatorKey),
    /// The identity of one member.
    Identity(Identity),
    /// The ban of one member.
    Ban(Ban),
}

const OPERATOR_KEY: &str = "swim operator key";
const IDENTITY: &str = "swim identity";
const BAN: &str = "swim ban";

/// Maximum length of the text of a document, in bytes.
pub const DOCUMENT_MAX: usize = 1024;

/// The error when parsing a [`Document`]. It quotes nothing of the text, which may be a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidDocument {
    /// The text does not start with the title of a document.
    #[error("the first line must be `{OPERATOR_KEY}`, `{IDENTITY}` or `{BAN}`")]
    NoDocument,
    /// The field with this name is missing or invalid.
    #[error("the line `{0} = …` is missing or damaged")]
    Field(&'static str),
    /// The signature does not match the other fields: a field was changed.
    #[error("a line was changed: the operator signed something else")]
    Damaged,
    /// The document is an operator key, and another type was expected.
    #[error("this is the key of an operator, which belongs on no host")]
    IsOperatorKey,
    /// The document is an identity, and another type was expected.
    #[error("this is the identity of a member")]
    IsIdentity,
    /// The document is a ban, and another type was expected.
    #[error("this is a ban")]
    IsBan,
}

impl FromStr for Document {
    type Err = InvalidDocument;

    /// Parses a document. Ignores comments (lines that start with `#`), and the white space and empty lines
    /// that editors and shells tend to add.
    fn from_str(text: &str) -> Result<Self, InvalidDocument> {
        let mut lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
        let kind = lines.next().ok_or(InvalidDocument::NoDocument)?;
        let fields = DocumentLines(lines);
        match kind {
            OPERATOR_KEY => {
                let secret = Zeroizing::new(fields.bytes("secret")?);
                Ok(Self::OperatorKey(OperatorKey::new(*secret, fields.number("created")?)))
            }
            IDENTITY => {
                let secret = SecretKey::new(fields.bytes("secret")?);
                let (name, issued) = (fields.name()?, fields.number("issued")?);
                let signature = fields.bytes("signature")?;
                let certificate = Certificate { member: name.id(), key: secret.public(), issued, signature };
                let operator = Operator(fields.bytes("operator")?);
                if !operator.verify_certificate(&certificate) {
                    return Err(InvalidDocument::Damaged);
                }
                Ok(Self::Identity(Identity { name, operator, certificate, secret }))
            }
            BAN => {
                // The signature is verified by the members, because the text does not contain the operator.
                let (name, at) = (fields.name()?, fields.number("banned")?);
                Ok(Self::Ban(Ban { name, at, signature: fields.bytes("signature")? }))
            }
            _ => Err(InvalidDocument::NoDocument),
        }
    }
}

macro_rules! parse_as {
    ($($kind:ident)+) => {$(
        impl FromStr for $kind {
            type Err = InvalidDocument;

            // The first arm takes precedence over the one that rejects the same type.
            #[allow(unreachable_patterns, reason = "one arm for each type")]
            fn from_str(text: &str) -> Result<Self, InvalidDocument> {
                match text.parse()? {
                    Document::$kind(document) => Ok(document),
                    Document::OperatorKey(_) => Err(InvalidDocument::IsOperatorKey),
                    Document::Identity(_) => Err(InvalidDocument::IsIdentity),
                    Document::Ban(_) => Err(InvalidDocument::IsBan),
                }
            }
        }
    )+};
}

parse_as!(OperatorKey Identity Ban);

/// The lines after the title.
#[derive(Clone)]
struct DocumentLines<L>(L);

impl<'a, L: Iterator<Item = &'a str> + Clone> DocumentLines<L> {
    fn get(&self, field: &'static str) -> Result<&'a str, InvalidDocument> {
        let mut pairs = self.0.clone().filter_map(|line| line.split_once('='));
        let found = pairs.find(|(name, _)| name.trim() == field);
        found.map(|(_, value)| value.trim()).ok_or(InvalidDocument::Field(field))
    }

    fn name(&self) -> Result<Name, InvalidDocument> {
        Name::new(self.get("name")?).map_err(|_| InvalidDocument::Field("name"))
    }

    fn number(&self, field: &'static str) -> Result<u64, InvalidDocument> {
        self.get(field)?.parse().map_err(|_| InvalidDocument::Field(field))
    }

    fn bytes<const N: usize>(&self, field: &'static str) -> Result<[u8; N], InvalidDocument> {
        let mut bytes = [0; N];
        let (pairs, rest) = self.get(field)?.as_bytes().as_chunks::<2>();
        if pairs.len() != N || !rest.is_empty() {
            return Err(InvalidDocument::Field(field));
        }
        decode_hex(pairs, &mut bytes).ok_or(InvalidDocument::Field(field))?;
        Ok(bytes)
    }
}

impl OperatorKey {
    /// Returns the content of its file, including the secret.
    #[must_use]
    pub fn to_text(&self) -> Zeroizing<String> {
        let (created, secret) = (self.created(), Hex(self.secret()));
        to_string(format_args!("{OPERATOR_KEY}\ncreated = {created}\nsecret = {secret}\n"))
    }
}

impl Identity {
    /// Returns the content of its file, including the secret.
    #[must_use]
    pub fn to_text(&self) -> Zeroizing<String> {
        let Self { name, operator, certificate: Certificate { issued, signature, .. }, secret } = self;
        let (signature, secret) = (Hex(signature), Hex(secret.as_bytes()));
        to_string(format_args!(
            "{IDENTITY}\nname = {name}\nissued = {issued}\noperator = {operator}\nsignature = {signature}\nsecret = {secret}\n"
        ))
    }
}

impl fmt::Display for Ban {
    /// Writes the content of its file, which is not secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, at, signature } = self;
        writeln!(f, "{BAN}\nname = {name}\nbanned = {at}\nsignature = {}", Hex(signature))
    }
}

fn to_string(text: fmt::Arguments<'_>) -> Zeroizing<String> {
    // Allocated once, because a string that grows leaves copies of the secret in freed memory.
    let mut string = Zeroizing::new(String::with_capacity(DOCUMENT_MAX));
    let _infallible = string.write_fmt(text);
    string
}
