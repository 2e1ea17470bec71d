package apitypes

import "log/slog"

// Settings holds changes to the settings of the broker that answers the request. The changes last until that broker
// restarts. A zero field changes nothing. Settings is a MirrorMQ extension.
type Settings struct {
	MemoryLimit   *Size       `json:"memory_limit,omitempty"`
	DiskFreeLimit *Size       `json:"disk_free_limit,omitempty"`
	LogLevel      *slog.Level `json:"log_level,omitempty"`
	Clients       Clients     `json:"clients,omitempty"`
}

// PluginChange is the answer of a broker that has applied its enabled plugins. It is a MirrorMQ extension.
type PluginChange struct {
	// Running names the built-in plugins that work now.
	Running []string `json:"running"`
	// Warnings may say why an enabled plugin doesn't.
	Warnings []string `json:"warnings,omitempty"`
}

// Size is the sum of a number of bytes and a multiple of the broker's memory.
type Size struct {
	Bytes    int64   `json:"bytes,omitempty"`
	OfMemory float64 `json:"of_memory,omitempty"`
}

// Clients says which AMQP clients a broker serves. In every state, the broker keeps its replicas of the
// cluster's data up to date.
type Clients string

// The states of a broker towards its clients.
const (
	ClientsServed    Clients = "served"
	ClientsSuspended Clients = "suspended" // the AMQP ports are closed; open connections go on
	ClientsStopped   Clients = "stopped"   // the connections are closed too, and the broker is not ready
)

// StartupProbePath is the path with which RabbitMQ's cluster operator asks whether a broker has started.
const StartupProbePath = "/api/health/checks/reached-target-cluster-size"

// StopCheck is the response to POST /api/broker/stop-check.
type StopCheck struct {
	// Obstacle says why a stop of the broker would leave a group without a majority. It is "" if the broker may stop.
	Obstacle string `json:"obstacle"`
	// Final is set if the caller should give up, instead of asking again.
	Final bool `json:"final"`
	// Alone is set if the broker is its cluster's only member. The check then does not apply.
	Alone bool `json:"alone"`
}
