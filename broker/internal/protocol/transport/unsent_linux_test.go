package transport

import (
	"testing"

	"golang.org/x/sys/unix"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestTheKernelHoldsLittleForAClientThatNeverReads(t *testing.T) {
	_, socket := testsupport.TCPPair(t)
	boundUnsent(socket)
	unsent := -1
	control(socket, func(fd int) {
		var err error
		for piece := make([]byte, 64<<10); err == nil; {
			_, err = unix.Write(fd, piece)
		}
		unsent, err = unix.IoctlGetInt(fd, unix.SIOCOUTQNSD)
		testsupport.Must(t, err)
	})
	if unsent < 0 || unsent > 4*maxUnsent {
		t.Errorf("the full socket holds %d unsent bytes, want about %d", unsent, maxUnsent)
	}
}
