//! The sample of a cluster that the console shows: rates, lag, forecasts and problems. All rules are pure.
