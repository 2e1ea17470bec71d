package systemtest

// BrokenPromise marks the failure of a test that found a lost, duplicated or reordered message.
// The script .ci/recheck never reruns such a test.
const BrokenPromise = "BROKEN PROMISE: "
