//! Everything for which `conclave run` needs more than POSIX: Linux's calls, and a fallback for other systems.

mod interface;
#[cfg(target_os = "linux")]
mod linux;
#[cfg(any(test, not(target_os = "linux")))]
pub(super) mod portable;

pub(super) use interface::Platform;

#[cfg(target_os = "linux")]
pub(super) type Native = linux::Linux;
#[cfg(not(target_os = "linux"))]
pub(super) type Native = portable::Portable;
