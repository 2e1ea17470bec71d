// Package operations carries out the HTTP API's requests in a running broker. It knows the broker's
// components, but nothing of HTTP: no paths, JSON bodies, status codes or user tags. Those belong to
// package httpserver, whose interfaces these types implement:
//
//	Source        describes the broker, changes the topology, and creates the other types
//	ClusterAdmin  changes the members, the sites, and the places of groups and queues
//	Backlog       browses and moves messages
//	Offsets       reads and changes the stored offsets of streams
//	MQTTSessions  inspects and ends MQTT sessions
//
// Code belongs here if it needs more than the topology: each group's loop and leader, the connections,
// or the other brokers. Package httpserver handles users, vhosts, policies and the like itself, and gets
// only access to the topology from here (topology.go). It also calls links, migrations and backups itself.
//
// The broker serves HTTP while it is still starting. At that time a Source knows only its
// configuration. Later it queries the components, and omits the data of any component that does not
// answer within a second.
package operations
