// Package apicommands has the commands that inspect or change a running cluster over its HTTP API. Most
// files are named after their command. These files serve several commands:
//
//	change.go, waits.go   request a change of the cluster, wait for it, and say what blocks it
//	listing.go, lists.go  lists of exchanges, bindings and clients
//	screen.go             full-screen output that fits a terminal
package apicommands
