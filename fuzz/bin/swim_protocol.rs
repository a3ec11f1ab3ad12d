#![no_main]
fuzz_programs::program!(swim_protocol);
