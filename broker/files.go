package broker

import (
	"fmt"

	"github.com/mirrormq/mirrormq/internal/machine"
)

const (
	// filesOfLog is the most file descriptors that the log, the directory and the listeners use.
	// filesOfPeer is the most that the links to one other broker use.
	filesOfLog, filesOfPeer = 192, 32
	// connectionBytes is the memory used by a connection with one idle channel.
	connectionBytes = 16 << 10
	// fewestByMemory is the number of connections allowed however little memory there is.
	fewestByMemory = 1024
	// maxHTTPSockets is more than the HTTP server keeps open, so that it can choose which to close.
	maxHTTPSockets = 272
)

// socketShares is how many sockets clients may have open.
type socketShares struct {
	connections int // AMQP connections that have logged in
	amqp        int // connections, plus AMQP sockets that are opening or closing
	http        int
}

// shareFiles shares a process's file descriptors among its log, other brokers and clients.
// wanted is Config.MaxConnections.
func shareFiles(files uint64, peers int, memory int64, wanted int) (socketShares, error) {
	all := int(min(files, 1<<24))
	own := filesOfLog + peers*filesOfPeer
	left := all - min(own, all/2)
	s := socketShares{http: min(max(left/8, 4), maxHTTPSockets)}
	opening := min(max(left/16, 4), 1024)
	room := max(left-s.http-opening, 1)
	switch {
	case wanted > room:
		return s, fmt.Errorf("max connections %d: of the %d files that this process may open, %d can be connections; raise the limit (ulimit -n, LimitNOFILE of systemd)", wanted, all, room)
	case wanted > 0:
		s.connections = wanted
	default:
		s.connections = min(room, max(int(memory/connectionBytes), fewestByMemory))
	}
	s.amqp = s.connections + opening
	return s, nil
}

// openFileLimit is how many files this process may open.
func openFileLimit() uint64 {
	if n := machine.FileLimit(); n > 0 {
		return uint64(n)
	}
	return 1024 // The usual limit, for systems that don't report one.
}
