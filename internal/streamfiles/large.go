package streamfiles

import (
	"sync"
	"unsafe"
	"weak"
)

// A chunk above largeChunk bytes is read into a newly allocated buffer. To limit that memory, only maxLargeReads such
// reads run at a time.
const largeChunk, maxLargeReads = 512 << 10, 2

// largeChunks lets readers share the large chunks that were read last. All readers of a stream wake for the same
// new chunk, and a copy for each would make garbage faster than the collector frees it. It is safe for concurrent use.
type largeChunks struct {
	reads chan struct{} // holds an element for each read
	mu    struct {
		sync.Mutex
		recent [8]sharedChunk
		next   int // the index in recent that the next chunk gets
	}
}

// sharedChunk is a verified chunk. Its pointer is weak, so the chunk can be found only while some reader still keeps
// a part of it in memory.
type sharedChunk struct {
	at filePlace
	// first points to the chunk's first byte. A weak pointer to the slice itself would not do: readers hold their own
	// copies of the slice's header, so that pointer would become nil at the next garbage collection, even while they
	// use the bytes.
	first weak.Pointer[byte]
	size  int
}

type filePlace struct {
	path     string
	position uint64
}

func newLargeChunks() *largeChunks { return &largeChunks{reads: make(chan struct{}, maxLargeReads)} }

// read waits until fewer than maxLargeReads reads run, and then calls the function.
func (l *largeChunks) read(read func() ([]byte, error)) ([]byte, error) {
	l.reads <- struct{}{}
	defer func() { <-l.reads }()
	return read()
}

// share is like read, but may return the result of an earlier call for the same place. Nobody may change the
// returned bytes.
func (l *largeChunks) share(at filePlace, read func() ([]byte, error)) ([]byte, error) {
	if data := l.find(at); data != nil {
		return data, nil
	}
	return l.read(func() ([]byte, error) {
		if data := l.find(at); data != nil { // Another reader was faster.
			return data, nil
		}
		data, err := read()
		if err == nil {
			l.keep(at, data)
		}
		return data, err
	})
}

func (l *largeChunks) find(at filePlace) []byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, one := range l.mu.recent {
		if one.at != at {
			continue
		}
		if first := one.first.Value(); first != nil {
			return unsafe.Slice(first, one.size)
		}
	}
	return nil
}

func (l *largeChunks) keep(at filePlace, data []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.recent[l.mu.next] = sharedChunk{at, weak.Make(&data[0]), len(data)}
	l.mu.next = (l.mu.next + 1) % len(l.mu.recent)
}
