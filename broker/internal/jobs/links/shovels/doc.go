// Package shovels plans and runs shovels. A shovel consumes messages at a source and publishes them at a
// destination: these are its two ends. It runs in attempts. Each attempt connects the ends, and lets a pump (package
// pumps) transfer messages until it fails or has finished (shovel.go).
//
// A shovel's definition is a JSON object, which the topology stores as a parameter (parameter.go). A static shovel
// is defined in a broker's configuration instead, and static.go copies it into the topology. A shovel that reads a
// stream also stores its position in the topology (position.go).
package shovels
