// Package sick measures what clients notice if a broker lives, but is slow. Its tests are the measurements
// sick, hung-disk, false-alarms and storm of `make measure`.
// A plain `go test` runs only the tests of the arithmetic.
//
// Each measurement runs again in a child process, with private namespaces for processes, mounts and the
// network. That child serves the brokers' disks (package fusedisk), and carries their delayed packets (package
// hosts). However it ends, the kernel ends a disk's hang, kills the brokers, and frees their mounts and loop
// devices. The parent then removes the files and the empty control group, unless it gets SIGKILL itself.
// This needs Linux and root.
package sick
