//go:build !unix

package buffers

import "io"

func newSource(r io.Reader) source { return &streamSource{stream: r, drained: true} }
