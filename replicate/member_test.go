package replicate

import (
	"fmt"
	"log/slog"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// member is a Node with a fake log, its pending completions and its sent messages. Its state
// machine is the list of applied entries.
type member struct {
	config      Config
	log         *fakeLog
	node        *Node
	completions []Completion
	installed   []error
	sent        []*raftpb.Message
	applied     []Entry // applied[i] has index i+1
	onApply     func(Entry)
	onSend      func(*raftpb.Message)
}

func newMember(config Config) *member {
	m := &member{config: config, log: &fakeLog{}}
	m.config.Log, m.config.Transport = m.log, m
	m.config.Notify = func(c Completion) { m.completions = append(m.completions, c) }
	m.config.Logger = slog.New(slog.DiscardHandler)
	if err := m.start(); err != nil {
		panic(err)
	}
	return m
}

// start creates the Node from the log, and restores the state machine from the log's checkpoint.
func (m *member) start() (err error) {
	m.completions, m.installed = nil, nil
	m.config.Applied, m.config.Members = m.log.floor, m.log.members
	m.applied = slices.Clone(m.log.machine)
	m.node, err = New(m.config)
	return err
}

func (m *member) Send(messages []*raftpb.Message) {
	for _, message := range messages {
		if m.onSend != nil {
			m.onSend(message)
		}
		m.sent = append(m.sent, proto.Clone(message).(*raftpb.Message))
	}
}

func (m *member) apply(term, index uint64, payload []byte) error {
	if index != uint64(len(m.applied)+1) {
		panic(fmt.Sprintf("member %d: entry %d applied after %d", m.config.ID, index, len(m.applied)))
	}
	e := Entry{Term: term, Index: index, Payload: payload}
	m.applied = append(m.applied, e)
	if m.onApply != nil {
		m.onApply(e)
	}
	return nil
}

// complete passes the pending completions to the Node.
func (m *member) complete() {
	completions := m.completions
	m.completions = nil
	for _, c := range completions {
		m.node.Completed(c)
	}
	installed := m.installed
	m.installed = nil
	for _, err := range installed {
		m.node.Installed(err)
	}
}

// checkpoint takes a checkpoint at an applied entry, which raises the log's floor to that entry.
func (m *member) checkpoint(index uint64) {
	m.log.checkpoint(positionOf(m.applied[index-1]), m.applied, m.node.Members())
}

// install installs a received checkpoint, as the code that owns a real Node would.
func (m *member) install(c checkpoint) (adopted bool, err error) {
	if needed, err := m.node.Offer(c.at); err != nil || !needed {
		return false, err
	}
	if adopted, err = m.node.Install(c.at, c.members, nil); adopted {
		m.applied = slices.Clone(c.machine)
		m.log.replace(c, func(err error) { m.installed = append(m.installed, err) })
	}
	return adopted, err
}

// advance calls Advance until it reports no more immediate work.
func (m *member) advance() error {
	for {
		if more, err := m.node.Advance(m.apply); err != nil || !more {
			return err
		}
	}
}

// flush syncs and advances until there is nothing left to do.
func (m *member) flush() error {
	for {
		if err := m.advance(); err != nil {
			return err
		}
		if len(m.log.waiting) == 0 && len(m.completions) == 0 && len(m.installed) == 0 {
			return nil
		}
		m.log.sync(-1)
		m.complete()
	}
}

func (m *member) position() entry.Position { return m.node.Status().Applied }

func positionOf(e Entry) entry.Position { return entry.Position{Term: e.Term, Index: e.Index} }
