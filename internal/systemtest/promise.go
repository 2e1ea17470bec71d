package systemtest

// BrokenPromise marks the failure of a test that found a lost, duplicated or reordered message.
const BrokenPromise = "BROKEN PROMISE: "
