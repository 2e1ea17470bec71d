package procstat

import (
	"context"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
)

// Traffic is the data on TCP connections. Packets counts only segments with data, and Bytes leaves
// out their headers.
type Traffic struct{ Packets, Bytes int64 }

// Between returns what each process has sent to the others and received from them, over the TCP
// connections that are open now. So each packet counts at two processes. A process includes its
// descendants. Between needs the program ss of iproute2.
func Between(ctx context.Context, pids []int) ([]Traffic, error) {
	owners := make(map[int]int)
	for i, pid := range pids {
		family, err := Family(pid)
		if err != nil {
			return nil, err
		}
		for _, member := range family {
			owners[member] = i
		}
	}
	list, err := exec.CommandContext(ctx, "ss", "--tcp", "--info", "--numeric", "--processes", "--no-header", "--oneline").Output()
	if err != nil {
		return nil, fmt.Errorf("procstat: listing the sockets with ss: %w", err)
	}
	return trafficIn(string(list), owners, len(pids)), nil
}

// trafficIn adds up the output of ss. owners maps a process id to its index in the result.
func trafficIn(list string, owners map[int]int, count int) []Traffic {
	type addresses struct{ local, remote string }
	type socket struct {
		owner    int
		received Traffic
	}
	sockets := make(map[addresses]socket)
	for line := range strings.Lines(list) {
		fields := strings.Fields(line)
		owner, ours := owners[int(numberAfter(line, ",pid="))]
		if ours && len(fields) > 4 {
			received := Traffic{numberAfter(line, " data_segs_in:"), numberAfter(line, " bytes_received:")}
			sockets[addresses{fields[3], fields[4]}] = socket{owner, received}
		}
	}
	traffic := make([]Traffic, count)
	for at, receiver := range sockets {
		sender, ours := sockets[addresses{at.remote, at.local}]
		if !ours || sender.owner == receiver.owner {
			continue
		}
		for _, owner := range []int{sender.owner, receiver.owner} {
			traffic[owner].Packets += receiver.received.Packets
			traffic[owner].Bytes += receiver.received.Bytes
		}
	}
	return traffic
}

// numberAfter returns the number that follows a label.
func numberAfter(line, label string) int64 {
	_, rest, _ := strings.Cut(line, label)
	if end := strings.IndexAny(rest, ", \n"); end >= 0 {
		rest = rest[:end]
	}
	n, _ := strconv.ParseInt(rest, 10, 64) // ss leaves out a counter that is 0.
	return n
}
