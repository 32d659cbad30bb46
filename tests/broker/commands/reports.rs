//! The JSON of the commands for operators, and progress bars.
