// Package migration tests `mirrormq migrate` between real processes of RabbitMQ and MirrorMQ, while
// clients in Go and Python publish and consume.
//
//	make suite NAME=migration PLAY=short  one migration with a kill, and the way back from the step bridge
//	make suite NAME=migration             also kills each side in each step, and goes back from each step
//
// Both forms also migrate from three nodes that run links of their own, and kill a node in each step.
//
// A ledger records every confirm and every delivery. At the end, each confirmed message must have
// arrived. At most one of its copies may lack the redelivered flag, and a queue may have at most as
// many extra copies as the command has reported.
package migration
