// Package links runs shovels, federation links and moves. Each of them takes messages from a source,
// publishes them to a destination, and then acknowledges them at the source.
package links
