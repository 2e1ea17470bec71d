package backbone

import (
	"strings"
	"unsafe"
)

// unzeroed allocates n bytes without clearing them. With make, a mirror spent as long clearing the
// memory as copying the message into it. A strings.Builder does not clear its memory; writing one
// byte makes that memory accessible.
func unzeroed(n int) []byte {
	if n == 0 {
		return nil
	}
	var b strings.Builder
	b.Grow(n)
	b.WriteByte(0)
	return unsafe.Slice(unsafe.StringData(b.String()), n)
}
