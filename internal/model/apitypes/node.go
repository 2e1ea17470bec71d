package apitypes

import (
	"fmt"
	"time"
)

// Node describes the responding broker.
type Node struct {
	Name          string   `json:"name"`
	Type          string   `json:"type"`
	Running       bool     `json:"running"`
	Processors    int      `json:"processors"`
	Uptime        int64    `json:"uptime"` // ms
	PID           string   `json:"os_pid"`
	MemoryUsed    int64    `json:"mem_used"`
	MemoryLimit   int64    `json:"mem_limit"`
	MemoryAlarm   bool     `json:"mem_alarm"`
	DiskFree      int64    `json:"disk_free"`
	DiskFreeLimit int64    `json:"disk_free_limit"`
	DiskAlarm     bool     `json:"disk_free_alarm"`
	DiskShortage  string   `json:"disk_shortage,omitempty"` // MirrorMQ extension: which folder is short of what
	FilesUsed     int      `json:"fd_used"`
	FilesTotal    int      `json:"fd_total"`
	SocketsUsed   int      `json:"sockets_used"`
	SocketsTotal  int      `json:"sockets_total"`
	DataDirectory string   `json:"db_dir"`
	Partitions    []string `json:"partitions"`
	Version       string   `json:"version"` // MirrorMQ extension
	Goroutines    int      `json:"goroutines"`
	Log           *Log     `json:"log"`    // MirrorMQ extension
	Groups        []Group  `json:"groups"` // MirrorMQ extension
	NodeBasics

	Started         time.Time  `json:"-"`
	Listeners       []Listener `json:"-"`
	CertificateEnds time.Time  `json:"-"` // the earliest expiry of the listeners' certificates; zero without TLS
	// LoginBackendsDown has an entry for each remote service that checks logins, such as LDAP. The entry is true if
	// the last request to that service has failed.
	LoginBackendsDown map[string]bool `json:"-"`
	// LoginAttempts serves only Prometheus.
	LoginAttempts []LoginAttempts `json:"-"`
}

// NodeBasics holds fields that RabbitMQ's tools require in a node. BeingDrained means that an operator has told the
// broker to stop serving clients. A broker knows that field and Plugins only for itself, and not for a Peer.
type NodeBasics struct {
	RatesMode    string   `json:"rates_mode"`
	Plugins      []string `json:"enabled_plugins"`
	BeingDrained bool     `json:"being_drained"`
	RunQueue     int      `json:"run_queue"`        // always 0
	Processes    int      `json:"proc_total"`       // always 0
	Compatible   string   `json:"rabbitmq_version"` // the version of RabbitMQ that the API imitates
}

// Peer is one broker's view of another. Some fields are always zero, and are included only because
// tools require them. Clients may decode a Peer as a Node, whose other fields are then zero.
type Peer struct {
	Name          string `json:"name"`
	Type          string `json:"type"`
	Running       bool   `json:"running"`
	Uptime        int64  `json:"uptime"` // ms since the peer became reachable
	MemoryAlarm   bool   `json:"mem_alarm"`
	DiskAlarm     bool   `json:"disk_free_alarm"`
	Processors    int    `json:"processors"`      // 0
	PID           string `json:"os_pid"`          // "0"
	MemoryLimit   int64  `json:"mem_limit"`       // 0
	DiskFreeLimit int64  `json:"disk_free_limit"` // 0
	FilesTotal    int    `json:"fd_total"`        // 0
	NodeBasics
}

// LoginAttempts counts the logins over one protocol at one broker, since that broker's start.
type LoginAttempts struct {
	Protocol  string `json:"protocol"`
	All       uint64 `json:"auth_attempts"`
	Failed    uint64 `json:"auth_attempts_failed"`
	Succeeded uint64 `json:"auth_attempts_succeeded"`
}

// Log describes the write-ahead log.
type Log struct {
	DiskBytes   int64  `json:"disk_bytes"`
	LiveBytes   int64  `json:"live_bytes"` // the part of DiskBytes that is still needed
	Segments    int    `json:"segments"`
	Compactions uint64 `json:"compactions"`
	Fsyncs      uint64 `json:"fsyncs"`
	// FreeBytes is the free space of the file system that holds the log.
	FreeBytes int64 `json:"free_bytes,omitempty"`
	// DamagedEntries counts the entries that were found damaged since the start. SetAside lists the first losses
	// whose bytes this broker still keeps.
	DamagedEntries uint64     `json:"damaged_entries"`
	SetAside       []SetAside `json:"set_aside,omitempty"`
	// StreamBytes is the size of the streams' files, which lie beside the log. StreamDamage counts how often
	// damage was found in them.
	StreamBytes  int64  `json:"stream_bytes"`
	StreamDamage uint64 `json:"stream_damage"`
	// StreamMissing counts the messages that this broker's replicas of streams lack. StreamGaps lists the first
	// ranges of those messages.
	StreamMissing uint64      `json:"stream_missing_messages"`
	StreamGaps    []StreamGap `json:"stream_gaps,omitempty"`
	// StreamCopying lists the groups whose streams this broker is fetching from other brokers.
	StreamCopying []StreamCopying `json:"stream_copying,omitempty"`
}

// SetAside names messages that a disk has damaged, and that no replica could supply. If Queue is empty, the damage has
// also taken the only record of which messages those were. If Definitions is set, it names no messages.
type SetAside struct {
	Vhost    string `json:"vhost,omitempty"`
	Queue    string `json:"queue,omitempty"`
	Messages uint64 `json:"messages,omitempty"`
	File     string `json:"file"` // keeps the damaged bytes
	// AtLeast is set if the queue may have lost further messages, which no listed loss counts.
	AtLeast bool `json:"at_least,omitempty"`
	// Definitions says what the damage has done to the definitions.
	Definitions string `json:"definitions,omitempty"`
}

// These are the values of SetAside.Definitions.
const (
	ChangeLost    = "change_lost"
	ChangeInDoubt = "change_in_doubt" // the damage may have taken the last changes
	QueueDeclared = "queue_declared"  // the broker has declared a queue for the sake of its messages
)

// IsUncounted reports whether the loss stands for an unknown number of messages, of any queue.
func (s SetAside) IsUncounted() bool { return s.Queue == "" && s.Definitions == "" }

func (s SetAside) String() string {
	const check = "check the users and their permissions, because a deleted user or a withdrawn right may be back; the bytes are in "
	switch {
	case s.Definitions == ChangeLost:
		return "a change of the definitions is lost: " + check + s.File
	case s.Definitions == ChangeInDoubt:
		return "the last changes of the definitions may be lost: " + check + s.File
	case s.Definitions == QueueDeclared:
		return fmt.Sprintf("queue %q in vhost %q has lost its declaration, and was declared for the sake of its messages: check its arguments and bindings; the bytes are in %s",
			s.Queue, s.Vhost, s.File)
	case s.Queue == "":
		return "a part of the log was unreadable, and its messages can't be counted; the bytes are in " + s.File
	case s.AtLeast:
		return fmt.Sprintf("queue %q in vhost %q has lost at least %d of its messages; the bytes are in %s", s.Queue, s.Vhost, s.Messages, s.File)
	}
	return fmt.Sprintf("queue %q in vhost %q has lost %d of its messages; the bytes are in %s", s.Queue, s.Vhost, s.Messages, s.File)
}

// StreamCopying is the progress of copying a group's streams. Invariant: Copied <= Total.
type StreamCopying struct {
	Group  uint32 `json:"group"`
	Copied uint64 `json:"copied_bytes"`
	Total  uint64 `json:"total_bytes"`
}

// StreamGap names consecutive messages that a stream lacks.
type StreamGap struct {
	Vhost string `json:"vhost"`
	Queue string `json:"queue"`
	First uint64 `json:"first_offset"`
	Last  uint64 `json:"last_offset"`
}

func (g StreamGap) String() string {
	return fmt.Sprintf("stream %q in vhost %q lacks the offsets %d to %d", g.Queue, g.Vhost, g.First, g.Last)
}

// RoleNone is the role of a broker that has no replica of a group.
const RoleNone = "none"

// Group is one replicated log as the broker sees it; its numbers are raft's terms and indexes.
type Group struct {
	ID      uint32 `json:"id"`
	Role    string `json:"role"` // "leader", "follower", "candidate", "learner" or RoleNone
	Leader  string `json:"leader"`
	Term    uint64 `json:"term"`
	Commit  uint64 `json:"commit"`
	Applied uint64 `json:"applied"`
	Last    uint64 `json:"last"`
}
