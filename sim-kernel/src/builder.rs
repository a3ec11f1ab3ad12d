//! Configuration of a host before its first start.

use std::path::PathBuf;
use std::process::{ExitCode, Termination};
use std::sync::Arc;

use crate::sim::{Host, LAUNCH, kernel, start};
use crate::verdict::Policy;

/// Gives a host its arguments, environment, files and names. [`Sim::build_host`](crate::Sim::build_host) returns it.
///
/// ```
/// fn node() {
///     let id = std::env::var("NODE_ID").unwrap();
///     let config = std::fs::read_to_string(std::env::args().nth(1).unwrap()).unwrap();
///     println!("{id} has {config}");
/// }
///
/// sim_kernel::run(1, |sim| {
///     let builder = sim.build_host("a").args(["/etc/shop/config"]).env("NODE_ID", "1");
///     let host = builder.file("/etc/shop/config", "three shards").start(node);
///     host.join();
///     assert_eq!(host.output(), "1 has three shards\n");
/// });
/// ```
#[derive(Clone, Debug)]
#[must_use = "a host is added by `start`"]
pub struct HostBuilder {
    name: String,
    /// With the name of the program first.
    pub(crate) arguments: Vec<String>,
    environment: Vec<(String, String)>,
    files: Vec<(PathBuf, Vec<u8>)>,
    aliases: Vec<String>,
    pub(crate) policy: Policy,
}

impl HostBuilder {
    pub(crate) fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            arguments: vec![name.to_owned()],
            environment: vec![("HOSTNAME".to_owned(), name.to_owned())],
            files: Vec::new(),
            aliases: Vec::new(),
            policy: Policy::Once,
        }
    }

    /// Appends arguments. They follow the name of the program, which is that of the host.
    pub fn args(mut self, arguments: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.arguments.extend(arguments.into_iter().map(Into::into));
        self
    }

    /// Sets an environment variable. The program inherits the others from the test, each time it starts.
    ///
    /// # Panics
    ///
    /// If the name is empty or contains `=`, or if name or value contain a zero byte.
    pub fn env(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        let (name, value) = (name.into(), value.into());
        let is_valid = !name.is_empty() && !name.contains(['=', '\0']) && !value.contains('\0');
        assert!(is_valid, "invalid environment variable {name:?}={value:?}");
        self.environment.retain(|(other, _)| *other != name);
        self.environment.push((name, value));
        self
    }

    /// Puts a file on the disk, with its directories. It is already flushed, and a restart does not restore it.
    pub fn file(mut self, path: impl Into<PathBuf>, content: impl Into<Vec<u8>>) -> Self {
        self.files.push((path.into(), content.into()));
        self
    }

    /// Adds a name that resolves to the host, in `/etc/hosts` and in DNS. Several hosts can share one.
    pub fn alias(mut self, name: impl Into<String>) -> Self {
        self.aliases.push(name.into());
        self
    }

    /// Starts the program again a second after it returns an error or exits with one, as a service manager does.
    ///
    /// A panic or an abort still fails the test, unless it calls [`Sim::allow_panics`](crate::Sim::allow_panics).
    ///
    /// A program that fails at each start for two minutes after [`Sim::sleep_with_faults`](crate::Sim::sleep_with_faults) has
    /// ended its faults fails the test, too. That is only a warning if the test has also caused a fault itself, such as a cut, a
    /// kill or a full disk.
    pub fn restart_on_error(mut self) -> Self {
        self.policy = Policy::RestartOnError;
        self
    }

    /// Adds the host and starts its program.
    ///
    /// # Panics
    ///
    /// If a file cannot be created, for example because its path names a directory.
    pub fn start<T: Termination>(self, program: impl Fn() -> T + Send + Sync + 'static) -> Host {
        let mut kernel = kernel();
        let id = kernel.add_host(&self.name, self.aliases);
        let host = &mut kernel.hosts[id.0];
        host.program = Some(Arc::new(move || program().report() == ExitCode::SUCCESS));
        host.arguments = self.arguments;
        host.environment = self.environment;
        host.policy = self.policy;
        for (path, content) in self.files {
            let path = kernel.hosts[id.0].current_directory.join(path);
            if let Err(error) = kernel.hosts[id.0].disk.preset(&path, &content) {
                drop(kernel);
                panic!("cannot create {}: {}", path.display(), std::io::Error::from_raw_os_error(error.0));
            }
        }
        drop(kernel);
        start(id, LAUNCH);
        Host(id)
    }
}
