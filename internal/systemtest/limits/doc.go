// Package limits overloads a broker. It checks that the broker refuses the excessive load, stays up
// with little memory, and keeps serving other clients.
//
// The broker runs in a control group (cage_test.go) with 1 GiB of memory, so Linux kills the broker
// if it needs more. Without control groups, the test itself kills the broker at that limit.
// A well-behaved client, the "bystander", publishes and consumes throughout. Each case of
// cases_test.go runs alone, and then all run at once; docs/reference/limits.md lists the limits that they hit.
// The cases of large_test.go are as large as real deployments, and each gets a broker with 8 GiB.
// The runs of growth_test.go fill a broker of 512 MiB with keys, pauses, histories, consumers and delays.
// dead_letters_test.go lets a backlog of 1 GB die in 256 MiB.
// neighbours_test.go plays slow and large clients of the other protocols, also in 512 MiB.
// thousands_test.go does that with very many clients, whose messages are too small for a reservation.
// table_test.go lets each kind of bad neighbour (rows_test.go) speak each protocol (columns_test.go), in 512 MiB.
// cluster_test.go uses three brokers. vanish_test.go breaks 10,000 connections at once (make measure NAME=vanish).
// The measurements many-streams and retained have the files of their names.
//
// A plain `go test` runs nothing. The flag `-suite` runs everything (make suite NAME=limits); to select cases,
// add a flag such as `-run Cases/metrics`. CI uses `-suite -short`, which runs smaller versions of the
// cases, all at once, and gives the runs of growth_test.go a tenth of their input. Of the table, it runs
// enough cells that any two of their properties meet.
package limits
