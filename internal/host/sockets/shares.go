package sockets

import (
	"cmp"
	"fmt"

	"github.com/mirrormq/mirrormq/internal/host/machine"
)

const (
	// filesOfLog is the maximum number of file descriptors that the log, the streams, the data directory and the
	// listeners use. filesOfPeer is the maximum for the links to one other broker.
	filesOfLog, filesOfPeer = 192, 32
	// The streams get leastStreamFiles of filesOfLog, and half of those that no client may use, up to mostStreamFiles.
	leastStreamFiles, mostStreamFiles = 32, 4096
	// placeBytes is the memory used by a connection with one idle channel and a small queue.
	placeBytes = 20 << 10
	// fewestByMemory is a floor: a small memory limit never lowers the connection limit below it.
	fewestByMemory = 1024
	// maxHTTPSockets is larger than the number of sockets that the HTTP server keeps open. The server
	// thus reaches its own limit first, and can choose which sockets to close.
	maxHTTPSockets = 272
)

// PlacesOfTLS is how many of Shares.Places a connection with TLS takes. Once its client has sent a large message, Go's
// TLS keeps up to 56 KiB for the input.
const PlacesOfTLS = 4

// Shares says how many sockets clients may have open.
type Shares struct {
	Connections int // AMQP connections that have logged in
	AMQP        int // logged-in connections, plus AMQP sockets that are opening or closing
	HTTP        int
	// Places is how many idle connections without TLS fit into their part of the memory. It is 0 if the maximum is
	// configured, because that counts all connections alike.
	Places int
	// Streams is how many files the streams may keep open until their fsyncs.
	Streams int
}

// ShareFiles divides this process's file descriptors among its log, its peers and its clients.
// memory is the broker's memory limit in bytes. wanted is the configured maximum number of
// connections (0 if none is configured).
func ShareFiles(peers int, memory int64, wanted int) (Shares, error) {
	const usualLimit = 1024 // for systems that don't report a limit
	return shareFiles(cmp.Or(uint64(max(machine.FileLimit(), 0)), usualLimit), peers, memory, wanted)
}

func shareFiles(files uint64, peers int, memory int64, wanted int) (Shares, error) {
	all := int(min(files, 1<<24))
	own := filesOfLog + peers*filesOfPeer
	left := all - min(own, all/2)
	s := Shares{HTTP: min(max(left/8, 4), maxHTTPSockets)}
	opening := min(max(left/16, 4), 1024)
	room := max(left-s.HTTP-opening, 1)
	switch {
	case wanted > room:
		return s, fmt.Errorf("max connections %d: of the %d files that this process may open, %d can be connections; raise the limit (ulimit -n, LimitNOFILE of systemd)", wanted, all, room)
	case wanted > 0:
		s.Connections = wanted
	default:
		// A quarter of the memory remains for the broker and its messages, so that idle clients raise no alarm.
		s.Places = max(int(memory/4*3/placeBytes), fewestByMemory)
		s.Connections = min(room, s.Places)
	}
	s.AMQP = s.Connections + opening
	s.Streams = min(min(leastStreamFiles, all/32)+(room-s.Connections)/2, mostStreamFiles)
	return s, nil
}
