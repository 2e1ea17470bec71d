// Package shovels plans and runs shovels. parameter.go reads their definitions, and static.go brings those of a broker's
// configuration into the topology. A shovel that reads a stream stores its position there too (position.go).
package shovels
