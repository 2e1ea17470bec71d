package queue

import (
	"encoding/binary"
	"hash/fnv"
	"strconv"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// This file is the replicated part of order by key: the machine stores a hash of each message's key.
// order.go uses the hashes on the leader.

// noKey is the hash of a message that has no key.
const noKey = 0

// hashOrderKey returns the hash of the given header's value in an encoded content, or noKey. Every replica
// must compute the same hash, so never change this function.
//
// A client can choose two keys with the same hash. That does no harm: the queue treats them as one
// key, and the client could have used one key anyway.
func hashOrderKey(content []byte, header string) uint64 {
	c, _ := entry.ParseContent(content) // A malformed content has no headers.
	headers, _ := amqp.RawProperties(c.Properties).Headers()
	value, found := headers.Lookup(header)
	// 'V' is the AMQP type of a field without a value.
	if !found || value.Type == 'V' {
		return noKey
	}
	h := fnv.New64a()
	if n, ok := value.Integer(); ok { // Client libraries encode one number in different widths.
		var digits [20]byte
		h.Write(strconv.AppendInt(digits[:0], n, 10))
	} else {
		h.Write(value.Bytes)
	}
	// The hash of a real key must differ from noKey.
	return max(h.Sum64(), noKey+1)
}

// setOrderKey records the hash of a new message's key.
func (q *queueState) setOrderKey(id, hash uint64) {
	if hash == noKey {
		return
	}
	if q.orderKeys == nil {
		q.orderKeys = &table[uint64]{pool: &q.pools.hashes}
	}
	q.orderKeys.put(id, hash)
}

// orderKeyOf returns the hash of a message's key, or noKey.
func (q *queueState) orderKeyOf(id uint64) (hash uint64) {
	if q.orderKeys != nil {
		hash, _ = q.orderKeys.get(id)
	}
	return hash
}

// orderKeysSection is a snapshot of queueState.orderKeys.
type orderKeysSection struct{ hashes tableImage[uint64] }

func (orderKeysSection) tag() byte { return sectionOrderKeys }

func (s orderKeysSection) append(out *blockWriter, b []byte) []byte {
	return s.hashes.append(out, b, binary.LittleEndian.AppendUint64)
}

// restoreOrderKeys reads what orderKeysSection.append wrote.
func (q *queueState) restoreOrderKeys(in *blockReader) {
	q.orderKeys = &table[uint64]{pool: &q.pools.hashes}
	readTable(in, q.orderKeys, q.has, in.uint64)
}
