package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/base/longlock"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

// stateFile is the file in the data directory that stores the topology's latest member list. It exists
// at format level 1 and above. A broker needs that list before it can read its groups.
const stateFile = "members.json"

// ReadMembers returns the stored member list, or nil if there is none yet.
func ReadMembers(data Directory) (*memberlist.Members, error) {
	content, err := data.read(stateFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", data.pathOf(stateFile), err)
	}
	m, err := DecodeMembers(content)
	if err == nil && m == nil {
		err = errors.New("the file is empty")
	}
	if err != nil {
		return nil, data.damaged(stateFile, err)
	}
	return m, nil
}

// WriteMembers durably replaces the stored member list.
func WriteMembers(data Directory, m *memberlist.Members) error {
	return data.write(stateFile, EncodeMembers(m))
}

// EncodeMembers encodes a member list as JSON. It returns nil for a member list from before format level 1, which
// has no version.
func EncodeMembers(m *memberlist.Members) []byte {
	if m.Version == 0 {
		return nil
	}
	content, _ := json.MarshalIndent(m, "", "  ") // Can't fail for this type.
	return append(content, '\n')
}

// DecodeMembers decodes and validates the result of EncodeMembers. It returns nil for empty content.
func DecodeMembers(content []byte) (*memberlist.Members, error) {
	if len(content) == 0 {
		return nil, nil
	}
	m := new(memberlist.Members)
	if err := json.Unmarshal(content, m); err != nil {
		return nil, err
	}
	if !m.Valid() {
		return nil, errors.New("the list of cluster members is invalid")
	}
	return m, nil
}

// currentNames returns the names of all brokers that were not removed.
func currentNames(m *memberlist.Members) (names []string) {
	for i := range m.Brokers {
		if m.Brokers[i].State != memberlist.Removed {
			names = append(names, m.Brokers[i].Name)
		}
	}
	return names
}

// isAlone reports whether m describes a standalone broker: one member with no backbone address.
func isAlone(m *memberlist.Members) bool {
	return len(m.Brokers) == 1 && m.Brokers[0].Backbone == ""
}

// Peers returns the backbone addresses of the cluster's brokers, by name. It has two sources: the configuration
// (--cluster), and the member list in the data directory. They differ once brokers have joined or were removed.
//
// The parameter joins is true if this broker has joined a cluster or is about to join one. The configuration then
// need not list other brokers.
//
// The first row that fits decides. "Stored" means the stored members that were not removed, each with its configured
// address, or else with its stored one.
//
//	case                                                          result
//	no list is stored, or it describes a standalone broker        configured
//	joins, this broker is a member, and all have addresses        stored
//	joins, and this broker is no member                           an error: it was removed or renamed
//	this broker is the only one in the list, and is configured    stored; the other configured brokers will join
//	both sources have the same names                              configured
//	this broker is no member, or the sources share no other name  configured; OpenLayout refuses the directory
//	a member has no address in either source                      likewise
//	any other case                                                stored, with a warning that --cluster is ignored
//
// For example, broker a still starts with a, b and c in --cluster, but d has joined since. The result is a, b, c and d.
// With a, x and y in --cluster, the directory counts as another cluster's.
func Peers(data Directory, self string, configured map[string]string, joins bool, logger *slog.Logger) (map[string]string, error) {
	members, err := ReadMembers(data)
	if err != nil {
		return nil, fmt.Errorf("data directory: %w", err)
	}
	if members == nil || isAlone(members) {
		return configured, nil
	}
	// peers gets the addresses of the stored members. inBoth gets the names that are both configured and stored.
	peers, inBoth := make(map[string]string), make(map[string]bool)
	allHaveAddresses := true
	for i := range members.Brokers {
		b := &members.Brokers[i]
		address, isConfigured := configured[b.Name]
		if isConfigured {
			inBoth[b.Name] = true // Removed brokers count too.
		}
		if b.State == memberlist.Removed {
			continue
		}
		if !isConfigured {
			address = b.Backbone
			allHaveAddresses = allHaveAddresses && address != ""
		}
		peers[b.Name] = address
	}
	_, isMember := peers[self]
	switch {
	case joins && isMember && allHaveAddresses:
		return peers, nil
	case joins && !isMember && placement.WasRemoved(members, self):
		return nil, fmt.Errorf("data directory: %w", placement.ErrRemoved)
	case joins && !isMember: // Without this error, the broker would join again and keep the votes that it cast under its old name.
		return nil, fmt.Errorf("data directory: the data belong to a cluster of %s, which has no broker %q: start the broker with its previous --name (the default is the host name)",
			strings.Join(currentNames(members), ", "), self)
	}
	sameNames := len(configured) == len(peers) // whether the configuration names exactly the stored members
	for name := range peers {
		_, isConfigured := configured[name]
		sameNames = sameNames && isConfigured
	}
	if isMember && len(members.Brokers) == 1 && inBoth[self] { // A cluster of one grows.
		return peers, nil
	}
	if sameNames {
		return configured, nil
	}
	isOtherCluster := !isMember || len(inBoth) < 2
	if isOtherCluster || !allHaveAddresses {
		return configured, nil
	}
	warnIgnored(logger, "--cluster", slices.Sorted(maps.Keys(configured)), slices.Sorted(maps.Keys(peers)), "brokers join by --join, and leave by mirrormq remove")
	return peers, nil
}

// MembersKeeper stores the cluster's member list in a data directory.
type MembersKeeper struct {
	data Directory

	mu   longlock.Mutex
	kept uint64 // the version of the stored member list
}

// NewMembersKeeper returns a keeper for the data directory from which the given layout was read.
func NewMembersKeeper(data Directory, read *placement.Layout) *MembersKeeper {
	return &MembersKeeper{data: data, kept: read.Members().Version}
}

// Keep persists m unless a newer version is already stored. Any goroutine may call it; it blocks on
// the disk.
func (k *MembersKeeper) Keep(m *memberlist.Members) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if m.Version <= k.kept {
		return nil
	}
	err := WriteMembers(k.data, m)
	if err == nil {
		k.kept = m.Version
	}
	return err
}

// IsFounder reports whether the member list in a data directory includes a founder with the given
// name. A founder is a broker that the cluster was created with.
func IsFounder(data Directory, name string) bool {
	m, _ := ReadMembers(data) // The error can be ignored here, because the function Peers reports it.
	return m != nil && slices.Contains(m.Founders, name)
}
