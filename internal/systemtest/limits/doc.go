// Package limits overloads a broker. It checks that the broker refuses the excess, stays up with
// little memory, and keeps serving other clients.
//
// The broker runs in a control group (cage_test.go) of 1 GiB, so Linux kills it if it needs more.
// Without control groups, the test watches the process and kills it. A bystander client publishes
// and consumes throughout. Each case of cases_test.go runs alone, and then all run at once;
// docs/limits.md lists the limits that they hit. The cases of large_test.go are as large as real
// deployments, and each gets a broker with 8 GiB. cluster_test.go uses three brokers.
// vanish_test.go breaks 10,000 connections at once (make vanish).
//
// A plain `go test` runs nothing. -play all runs everything (make limits); add -run
// 'Cases/metrics', for example, to select cases. -play short runs smaller cases at once, as CI
// does.
package limits
