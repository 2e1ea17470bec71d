package systemtest

// BrokenPromise marks the failure of a test that found a lost, doubled or reordered message.
// .ci/recheck never gives such a test another run.
const BrokenPromise = "BROKEN PROMISE: "
