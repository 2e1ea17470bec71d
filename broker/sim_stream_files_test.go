package broker

import (
	"bytes"
	"fmt"
	"path/filepath"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/bodies"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/streamfiles"
	"github.com/mirrormq/mirrormq/queue"
)

// withFiles lets the driver use the files of streams. All other goroutines block first, so that none holds their lock.
func (s *simulation) withFiles(f func() error) {
	var err error
	s.processor.without(func() {
		synctest.Wait()
		err = f()
	})
	if err != nil {
		s.fatalf("using the files of the streams: %v", err)
	}
}

// openStreams opens the files of a group's streams, after it has damaged them as a power cut may. It returns
// nil in a run without streams.
func (p *simProcess) openStreams(id entry.GroupID, checkpoint *queue.Machine) (opened *streamfiles.Copy) {
	s, b := p.s, p.broker
	if !s.plan.streams {
		return nil
	}
	if _, staggered := b.bodies.Peers.(simStaggered); !staggered {
		b.bodies.Peers = simStaggered{b.bodies.Peers}
	}
	s.withFiles(func() (err error) {
		if err = p.damageStreams(id, checkpoint.Streams().Segments()); err == nil {
			config := streamfiles.Config{
				Files: p.of.files, Data: simData, Group: id, Logger: b.logger, Fetch: b.bodies.FetchChunks, OnFailure: b.life.Fail,
				Probe: b.bodies.ProbeReplicas,
			}
			opened, err = streamfiles.Open(config, checkpoint.Streams().Segments(), checkpoint.Applied())
		}
		return err
	})
	return opened
}

// simStaggered delays each request for chunks and each answer a little. So goroutines that have used files at
// the same virtual time send in the same order in every run.
type simStaggered struct{ bodies.Peers }

func (p simStaggered) SendTo(to string, direction byte, m groupmsg.Message) bool {
	pass(1 + time.Duration(hashOf(fmt.Append(nil, to, m.Call))%50_000))
	return p.Peers.SendTo(to, direction, m)
}

// streamFiles returns the paths of all files of a group's streams, in order.
func (b *simBroker) streamFiles(id entry.GroupID) (paths []string) {
	group := streamfiles.Directory(simData, id)
	streams, _ := b.files.ReadDir(group) // A group without streams has no directory.
	for _, stream := range streams {
		entries, _ := b.files.ReadDir(filepath.Join(group, stream.Name()))
		for _, e := range entries {
			if filepath.Ext(e.Name()) != ".parity" { // Replicas save it at different times.
				paths = append(paths, filepath.Join(group, stream.Name(), e.Name()))
			}
		}
	}
	return paths
}

// damageStreams drops or overwrites bytes that the checkpoint doesn't list, since only those may be unsynced.
// The first broker's disk also flips bits in the others.
func (p *simProcess) damageStreams(id entry.GroupID, listed streamfiles.Streams) error {
	s, synced := p.s, make(map[string]int)
	for q, stream := range listed {
		for _, g := range stream.Segments {
			path := filepath.Join(streamfiles.Directory(simData, id), fmt.Sprintf("%016x/%020d", uint64(q), g.First))
			synced[path+".segment"], synced[path+".index"] = int(g.Bytes), int(g.Chunks)*24
		}
	}
	for _, path := range p.of.streamFiles(id) {
		content, err := files.ReadFile(p.of.files, path)
		if err != nil {
			return err
		}
		switch safe := synced[path]; {
		case safe < len(content):
			s.counts.tornFiles++
			content = append(content[:safe+s.random.IntN(len(content)-safe)], bytes.Repeat([]byte{0x50}, s.random.IntN(100))...)
		case p.of == s.brokers[0] && filepath.Ext(path) == ".segment" && len(content) > 0 && s.chance(8):
			s.counts.flipped++
			content[s.random.IntN(len(content))] ^= 1 << s.random.IntN(8)
		default:
			continue
		}
		if err := files.WriteFile(p.of.files, path, content, 0o600); err != nil {
			return err
		}
	}
	return nil
}

// closeStreams ends the reads and repairs of a process that has died. The driver must not wait for that.
func (p *simProcess) closeStreams() {
	for _, g := range p.groups {
		if opened := g.Streams(); opened != nil {
			go opened.Close()
		}
	}
}

// LoopEnded waits for the streams' writer on another goroutine, because the driver must not block.
func (m *simMachine) LoopEnded(err error) {
	if m.Streams() == nil {
		m.Group.LoopEnded(err)
	} else {
		go m.Group.LoopEnded(err)
	}
}
