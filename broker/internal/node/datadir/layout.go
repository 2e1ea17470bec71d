package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"slices"
	"strconv"
	"strings"

	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

const (
	// membersFile is the file in the data directory that identifies the cluster to which the data belongs. It has a
	// line for each broker's name (or "alone"), and the numbers of replicas and groups. Despite its name, it is not
	// the topology's member list. That list is in stateFile, and once stateFile exists, this file is ignored.
	membersFile = "members"
	// replacementFile, in the data directory, marks this broker as the replacement for a broker of
	// the same name that lost its data. If the file exists, this broker uses a new raft id, called
	// its replacement id.
	replacementFile = "newcomer"
)

// OpenLayout reads the layout (the cluster's brokers and their groups) from the data directory. In a new directory,
// it records the requested layout. The argument identity is the directory's id. The argument topGroup is the highest
// group id in the directory's log, or -1 if the log has no group, and so is still unused.
//
// A data directory belongs to one cluster permanently. The requested numbers of replicas and groups
// apply when the cluster is created. Later, only a request for more groups takes effect; other
// differences are logged and ignored.
func OpenLayout(data Directory, asked placement.LayoutConfig, identity uint64, topGroup int, logger *slog.Logger) (*placement.Layout, error) {
	// An earlier process may have exited before syncing the directory. The directory's files decide
	// which raft ids vote, so these files must survive a power failure.
	if err := data.sync(); err != nil {
		return nil, err
	}
	m, toWrite, err := ReadLayout(data, asked, identity, topGroup, logger)
	if err != nil || toWrite == "" {
		return m, err
	}
	return m, data.write(membersFile, []byte(toWrite))
}

// ReadLayout is like OpenLayout but does not modify the directory. It also returns the content to
// write to membersFile, or "" if no write is needed.
func ReadLayout(data Directory, asked placement.LayoutConfig, identity uint64, topGroup int, logger *slog.Logger) (m *placement.Layout, toWrite string, err error) {
	if recovering, _ := data.has(recoveryFile); recovering { // If the directory can't be read, the next data.has fails too.
		return nil, "", fmt.Errorf("%s: %w", data.Path, errRecovering)
	}
	replacement, err := data.has(replacementFile)
	if err != nil {
		return nil, "", err
	}
	known, err := ReadMembers(data)
	if err != nil {
		return nil, "", err
	}
	path := data.pathOf(stateFile) // the file that the members come from, for error messages
	alone := known != nil && isAlone(known)
	if known == nil { // No member list is stored yet, so compute the one with which the cluster was founded.
		if replacement {
			topGroup = max(topGroup, 0) // Treat the empty log as used, so that flags can't override the cluster's numbers.
		}
		path = data.pathOf(membersFile)
		content, err := data.read(membersFile)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, "", err
		}
		founding := foundingConfig(asked, string(content), topGroup)
		known, alone = placement.FoundingMembers(founding, identity), len(founding.Cluster) == 0
		toWrite = fileContent(known, alone)
		if toWrite == string(content) {
			toWrite = ""
		}
	}
	if placement.WasRemoved(known, asked.Self) {
		return nil, "", fmt.Errorf("%s: %w", path, placement.ErrRemoved)
	}
	if err := checkConfig(asked, known, alone, logger); err != nil {
		return nil, "", fmt.Errorf("%s: %w", path, err)
	}
	m = placement.NewLayout(asked, known, identity)
	if replacement {
		m.UseReplacementID()
	}
	return m, toWrite, nil
}

// IsNew reports whether a data directory has no layout yet. It returns false for a directory that can't be read;
// OpenLayout reports that error.
func IsNew(data Directory) bool {
	hasState, stateError := data.has(stateFile)
	hasMembers, membersError := data.has(membersFile)
	return !hasState && !hasMembers && stateError == nil && membersError == nil
}

// IsStandalone reports whether a data directory belongs to a standalone broker.
func IsStandalone(data Directory) bool {
	if known, err := ReadMembers(data); known != nil || err != nil {
		return err == nil && isAlone(known)
	}
	content, _ := data.read(membersFile) // OpenLayout reports the error.
	return len(content) > 0 && len(foundingConfig(placement.LayoutConfig{}, string(content), 0).Cluster) == 0
}

// foundingConfig returns the configuration that the cluster was created with, given the content of membersFile.
// While the log has no group (topGroup < 0), the requested replicas and groups override the file.
//
// Earlier releases wrote only the brokers' names to the file. With such a file, every broker has a replica of each
// group, and the number of groups comes from the log.
func foundingConfig(c placement.LayoutConfig, content string, topGroup int) placement.LayoutConfig {
	if content == "" {
		return c
	}
	founding := placement.LayoutConfig{Self: c.Self, Groups: max(topGroup, 1)}
	for line := range strings.Lines(content) {
		line = strings.TrimSpace(line)
		key, value, _ := strings.Cut(line, " ")
		n, _ := strconv.Atoi(value)
		switch {
		case n == 0: // A line without a number is a broker's name.
			founding.Cluster = append(founding.Cluster, line)
		case key == "copies":
			founding.Replicas = n
		case key == "groups":
			founding.Groups = max(founding.Groups, n)
		}
	}
	founding.Replicas = cmp.Or(founding.Replicas, len(founding.Cluster))
	if slices.Equal(founding.Cluster, []string{"alone"}) {
		founding.Cluster = nil
	}
	if topGroup < 0 {
		founding.Replicas, founding.Groups = cmp.Or(c.Replicas, founding.Replicas), cmp.Or(c.Groups, founding.Groups)
	}
	return founding
}

// checkConfig returns an error if the requested broker names differ from the stored names. It also logs
// the flags that are ignored.
func checkConfig(c placement.LayoutConfig, m *memberlist.Members, alone bool, logger *slog.Logger) error {
	names, wanted := slices.Sorted(slices.Values(currentNames(m))), c.Cluster
	if alone {
		names = []string{"alone"}
	}
	if len(wanted) == 0 {
		wanted = []string{"alone"}
	}
	if !slices.Equal(names, wanted) {
		return othersData(names, wanted)
	}
	if c.Replicas != 0 && c.Replicas != int(m.Replicas) {
		warnIgnored(logger, "--copies", c.Replicas, m.Replicas, "use mirrormq set copies to change the number")
	}
	if groups := len(m.Groups) - 1; c.Groups != 0 && c.Groups < groups { // Groups[0] is the topology.
		warnIgnored(logger, "--groups", c.Groups, groups, "the number of groups can be raised, but not lowered")
	}
	return nil
}

func warnIgnored(logger *slog.Logger, flag string, asked, inForce any, why string) {
	logger.Warn("ignoring a flag that applies only when a cluster is created", "flag", flag, "given", asked, "in force", inForce, "why", why)
}

// othersData returns the error for a data directory whose broker names are not the requested ones.
func othersData(names, wanted []string) error {
	alone := []string{"alone"}
	switch {
	case slices.Equal(names, alone):
		return fmt.Errorf("the data belong to a standalone broker: to keep them, start it alone, run mirrormq cluster open and let the others join, or list all brokers in --cluster, without --nats; to start as one of %s, empty the data directory, which deletes its messages, queues and users", strings.Join(wanted, ", "))
	case slices.Equal(wanted, alone):
		return fmt.Errorf("the data belong to a cluster of %s: start the broker with that --cluster, or alone with another data directory", strings.Join(names, ", "))
	}
	return fmt.Errorf("the data belong to a cluster of %s, not to one of %s: start the broker with the --cluster that it had; with an empty data directory it can join others by --join, but data stored only here would be lost", strings.Join(names, ", "), strings.Join(wanted, ", "))
}

// BecomeReplacement makes this broker use its replacement id from the next start on. It stores the
// member list received from the other brokers. Before format level 1, those brokers send only the
// numbers of replicas and groups, and the argument members is nil.
func BecomeReplacement(data Directory, m *placement.Layout, members *memberlist.Members, replicas, groups int) error {
	var err error
	if members != nil {
		err = WriteMembers(data, members)
	} else if replicas > 0 {
		founders := placement.FoundingMembers(placement.LayoutConfig{Self: m.Self(), Cluster: m.Names(), Replicas: replicas, Groups: groups}, m.Identity())
		err = data.write(membersFile, []byte(fileContent(founders, false)))
	}
	if err != nil {
		return err
	}
	const why = "This broker began without the data of an earlier one of its name.\n"
	return data.write(replacementFile, []byte(why))
}

// fileContent returns the content of membersFile.
func fileContent(m *memberlist.Members, alone bool) string {
	names := currentNames(m)
	if alone {
		names = []string{"alone"}
	}
	return strings.Join(names, "\n") + fmt.Sprintf("\ncopies %d\ngroups %d\n", m.Replicas, len(m.Groups)-1)
}

// JoinAs stores the member list received from a cluster, so that this broker starts as a member. If
// the member with this name had a different data directory, this broker starts as that member's
// replacement.
func JoinAs(data Directory, name string, members *memberlist.Members, identity uint64) error {
	m := placement.NewLayout(placement.LayoutConfig{Self: name}, members, identity)
	own := members.Member(m.NumberOf(name))
	switch {
	case own == nil:
		return fmt.Errorf("%s is not a member of the cluster", name)
	case own.RaftID() == placement.JoinedID(identity): // The member has joined with this very data directory.
		return WriteMembers(data, members)
	}
	return BecomeReplacement(data, m, members, 0, 0)
}
