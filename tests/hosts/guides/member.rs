//! A member on a host. `build` puts the functions of docs/guides/keys.md below this file.

mod work;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    use adapter_tokio::talk::{LockConfig, member};

    let mut stop = signal(SignalKind::terminate())?;
    let mut builder = member("shop", "rust", read_keys()?).bind(7001).join("10.0.0.1").join("10.0.0.2");
    if std::fs::exists("rust.id")? {
        builder = builder.identity(adapter_tokio::Identity::from_file("rust.id")?);
    }
    if std::fs::exists("required")? {
        builder = builder.require_identities();
    }
    let (cluster, _) = builder.spawn()?;
    reload_keys_at_sighup(cluster.clone())?;
    work::start(cluster.clone(), cluster.locks(LockConfig::new(["db-1", "db-2", "db-3"]))?);
    stop.recv().await;
    cluster.leave().await;
    Ok(())
}
