//! TLS 1.3 with AES-256-GCM by ring, which swim uses, too, and a certificate for one run.

use std::error::Error;
use std::sync::Arc;

use rcgen::{CertifiedKey, KeyPair};
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::{PrivatePkcs8KeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore, ServerConfig};

const HOST: &str = "localhost";

pub struct Tls {
    pub server_name: ServerName<'static>,
    pub client: Arc<ClientConfig>,
    pub server: Arc<ServerConfig>,
    /// The certificate and its key, for a server in another process.
    pub pem: String,
}

impl Tls {
    /// # Errors
    ///
    /// If ring cannot create a key.
    pub fn new() -> Result<Self, Box<dyn Error>> {
        let CertifiedKey::<KeyPair> { cert, signing_key } =
            rcgen::generate_simple_self_signed([HOST.into()])?;
        let cipher_suites = vec![ring::cipher_suite::TLS13_AES_256_GCM_SHA384];
        #[allow(deprecated, reason = "only the cipher of the records is measured")]
        let provider = Arc::new(CryptoProvider { cipher_suites, ..ring::default_provider() });
        let versions = [&rustls::version::TLS13];
        let mut roots = RootCertStore::empty();
        roots.add(cert.der().clone())?;
        let client = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&versions)?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let key = PrivatePkcs8KeyDer::from(signing_key.serialize_der());
        let server = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&versions)?
            .with_no_client_auth()
            .with_single_cert(vec![cert.der().clone()], key.into())?;
        let pem = cert.pem() + &signing_key.serialize_pem();
        Ok(Self { server_name: HOST.try_into()?, client: client.into(), server: server.into(), pem })
    }
}
