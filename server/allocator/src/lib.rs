//! The binary's memory allocator.
//!
//! Every allocation runs code from the crate that declares the allocator. Declaring it in `tidegate-server` would make
//! allocations slow, because `make run` compiles that crate without optimisation.

// RocksDB and the request path allocate from many threads at once. The system's allocator would block them.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
