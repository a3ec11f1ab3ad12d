#![no_main]
fuzz_programs::program!(serf_rpc);
