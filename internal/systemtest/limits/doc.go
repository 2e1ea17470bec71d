// Package limits has clients bring more than a broker can take, and sees that it refuses what
// doesn't fit, stays up in little memory, and serves everybody else meanwhile.
//
// The broker is a process in a control group (cage_test.go) of 1 GiB, in which Linux ends it when it
// needs more. Where there are no control groups the process is watched, and ended as well.
// A bystander publishes and consumes all the time. Each case of cases_test.go is played alone,
// and then all at once; docs/limits.md has the bounds that they run into. Those of
// large_test.go are as large as real deployments, and have a broker of 8 GiB each. cluster_test.go
// has three brokers. vanish_test.go breaks 10,000 connections at once (make vanish).
//
// `go test` alone plays nothing. -play all plays everything (make limits), of which -run
// 'Cases/metrics' and the like choose; -play short plays smaller cases at once, as CI does.
package limits
