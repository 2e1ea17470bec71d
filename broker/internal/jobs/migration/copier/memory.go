package copier

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
)

// fingerprint is a hash of an object's identity. Its lowest bit is 0.
type fingerprint uint64

func (o object) fingerprint() fingerprint {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %q %q", o.kind, o.vhost, o.name, o.detail))
	return fingerprint(binary.BigEndian.Uint64(sum[:]) &^ 1)
}

// history says why Sync does not copy an object that only one side has.
type history uint64

const (
	shared history = 0 // Both sides have had the object, so one side has deleted it.
	local  history = 1 // This cluster had the object before the migration.
)

// memory holds the history of each object that is not new. Without it, a broker that takes the migration
// over could not tell an addition on one side from a deletion on the other.
//
// It is stored as sorted big-endian numbers of 8 bytes: the fingerprint, with the history in the lowest bit.
type memory map[fingerprint]history

// baseline returns the memory at the start of a migration.
func baseline(atOldBroker, inCluster inventory) memory {
	m := make(memory, len(inCluster))
	for o := range inCluster {
		m[o.fingerprint()] = local
		if atOldBroker[o] != nil {
			m[o.fingerprint()] = shared
		}
	}
	return m
}

func decodeMemory(data []byte) memory {
	m := make(memory, len(data)/8)
	for ; len(data) >= 8; data = data[8:] {
		n := binary.BigEndian.Uint64(data)
		m[fingerprint(n&^1)] = history(n & 1)
	}
	return m
}

func (m memory) encode() []byte {
	data := make([]byte, 0, 8*len(m))
	for _, f := range slices.Sorted(maps.Keys(m)) {
		data = binary.BigEndian.AppendUint64(data, uint64(f)|uint64(m[f]))
	}
	return data
}

// load reads the stored memory, unless the Copier has one.
func (c *Copier) load() {
	if c.known == nil {
		c.stored = c.config.Load()
		c.known = decodeMemory(c.stored)
	}
}

// store stores the memory if it has changed.
func (c *Copier) store(ctx context.Context) error {
	data := c.known.encode()
	if bytes.Equal(data, c.stored) {
		return nil
	}
	if err := c.config.Store(ctx, data); err != nil {
		return err
	}
	c.stored = data
	return nil
}
