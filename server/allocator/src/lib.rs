//! The binary's memory allocator.
//!
//! It is a crate of its own because every allocation runs code of the crate that declares it, and `make run` compiles
//! `tidegate-server` without optimisation.

// RocksDB and the request path allocate from many threads at once. The system's allocator would block them.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
