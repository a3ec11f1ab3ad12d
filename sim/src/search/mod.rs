//! The search for runs that break a law, and measurements of the protocol.

pub mod channels;
pub mod lossy;
pub mod messages;
pub mod networks;
pub mod quality;
pub mod swarm;
pub mod table;
mod test_cluster;
pub mod thefts;
