//! Members that exchange messages on a simulated network. A failed run prints its seed.

mod app;
mod backlog;
mod balance;
mod broadcasts;
mod calls;
mod cut_off;
mod departed;
mod flow;
mod idle;
mod job_laws;
mod jobs;
mod lifetime;
mod links;
mod locks;
mod long;
mod many;
mod messages;
mod own_loop;
mod owners;
mod parts;
mod prefixes;
mod properties;
mod schemas;
mod stores;
mod turns;
mod values;
