//! Renders Go templates with a subset of the Sprig functions, within limits.
