//! Help, completion and manual pages.
