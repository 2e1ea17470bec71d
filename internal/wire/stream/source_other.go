//go:build !unix

package stream

import "io"

func newSource(r io.Reader) source { return &streamSource{stream: r, drained: true} }
