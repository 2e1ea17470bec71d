package files

import (
	"errors"
	"os"
	"sync"
	"syscall"
	"time"
	"unsafe"
)

// syncData syncs f's data, and only the metadata that is needed to read the data. It skips the
// modification time, because syncing that would force the file system to write its journal.
//
// It uses the asynchronous I/O of Linux (io_submit(2) with IOCB_CMD_FDSYNC), so that the goroutine
// waits as it would for a socket. A thread that blocks in fdatasync holds its processor (a P of Go's
// scheduler) until Go's monitor thread notices. The blocked thread also makes the monitor poll every
// 20 µs. In a broker that confirms one message at a time, this overhead cost more than handling the
// messages. If the kernel lacks or forbids asynchronous I/O, syncData falls back to fdatasync.
func syncData(f *os.File) error {
	raw, err := f.SyscallConn()
	if err != nil {
		return err
	}
	a := takeContext()
	if a != nil {
		defer a.put()
	}
	var failed error
	err = raw.Control(func(fd uintptr) {
		if a != nil {
			if ended, result := a.sync(fd); ended {
				failed = result
				return
			}
		}
		for {
			if failed = syscall.Fdatasync(int(fd)); failed != syscall.EINTR {
				return
			}
		}
	})
	if err = errors.Join(err, failed); err != nil {
		return &os.PathError{Op: "fdatasync", Path: f.Name(), Err: err}
	}
	return nil
}

// aioContext is a Linux context for asynchronous I/O. It serves one call at a time, and has an
// eventfd that signals the call's completion.
type aioContext struct {
	context uintptr
	number  uint32
	ended   syscall.RawConn
	eventfd *os.File // owns the descriptor behind the RawConn above
	request control
	list    [1]*control
	event   event
	lost    bool // an abandoned request may still complete
}

// The types control and event correspond to struct iocb and struct io_event in linux/aio_abi.h.
type control struct {
	_        uint64
	_        [2]uint32
	opcode   uint16
	_        int16
	file     uint32
	_        [4]uint64
	flags    uint32
	notified uint32
}

type event struct {
	_         [2]uint64
	result, _ int64
}

const (
	commandDataSync = 3
	flagNotify      = 1
	closeOnExec     = 0x80000
	nonBlocking     = 0x800
)

// idleContexts pools unused contexts. It grows to the peak number of concurrent syncs.
var idleContexts struct {
	sync.Mutex
	idle []*aioContext
	none bool // the kernel has refused to create a context
}

func takeContext() *aioContext {
	idleContexts.Lock()
	defer idleContexts.Unlock()
	if n := len(idleContexts.idle) - 1; n >= 0 {
		a := idleContexts.idle[n]
		idleContexts.idle = idleContexts.idle[:n]
		return a
	}
	if idleContexts.none {
		return nil
	}
	a, err := newContext()
	idleContexts.none = err != nil
	return a
}

func (a *aioContext) put() {
	idleContexts.Lock()
	defer idleContexts.Unlock()
	if !a.lost {
		idleContexts.idle = append(idleContexts.idle, a)
	}
}

func newContext() (*aioContext, error) {
	a := &aioContext{}
	if _, _, e := syscall.Syscall(syscall.SYS_IO_SETUP, 1, uintptr(unsafe.Pointer(&a.context)), 0); e != 0 {
		return nil, e
	}
	fd, _, e := syscall.Syscall(syscall.SYS_EVENTFD2, 0, closeOnExec|nonBlocking, 0)
	if e != 0 {
		_, _, _ = syscall.Syscall(syscall.SYS_IO_DESTROY, a.context, 0, 0)
		return nil, e
	}
	a.number, a.eventfd = uint32(fd), os.NewFile(fd, "eventfd")
	err := a.eventfd.SetReadDeadline(time.Time{}) // Fails if Go's poller can't wait for the eventfd.
	if err == nil {
		a.ended, err = a.eventfd.SyscallConn()
	}
	if err == nil {
		err = a.probe()
	}
	if err != nil {
		_ = a.eventfd.Close()
		_, _, _ = syscall.Syscall(syscall.SYS_IO_DESTROY, a.context, 0, 0)
		return nil, err
	}
	return a, nil
}

// probe returns an error if the kernel or a sandbox forbids io_submit or io_getevents. It must run
// before the first sync, because the kernel reports a write error only once. If the result of a sync
// could not be collected, its error might be lost, and no later fdatasync would report that error.
func (a *aioContext) probe() error {
	if _, _, e := syscall.RawSyscall(syscall.SYS_IO_SUBMIT, a.context, 0, uintptr(unsafe.Pointer(&a.list))); e != 0 {
		return e
	}
	var now syscall.Timespec
	_, _, e := syscall.RawSyscall6(syscall.SYS_IO_GETEVENTS, a.context, 0, 1, uintptr(unsafe.Pointer(&a.event)), uintptr(unsafe.Pointer(&now)), 0)
	if e != 0 {
		return e
	}
	return nil
}

// sync syncs a file and waits for the outcome. Its first result is false if the sync could not
// start.
func (a *aioContext) sync(fd uintptr) (ended bool, result error) {
	begun := false
	err := a.ended.Read(func(uintptr) bool {
		if !begun {
			// Submit within Read, because a completion that arrived before Read began would not wake Read.
			a.request = control{opcode: commandDataSync, file: uint32(fd), flags: flagNotify, notified: a.number}
			a.list[0] = &a.request
			n, _, e := syscall.RawSyscall(syscall.SYS_IO_SUBMIT, a.context, 1, uintptr(unsafe.Pointer(&a.list)))
			begun = e == 0 && n == 1
			return !begun
		}
		n, _, e := syscall.RawSyscall6(syscall.SYS_IO_GETEVENTS, a.context, 0, 1, uintptr(unsafe.Pointer(&a.event)), 0, 0)
		if e == syscall.EINTR || (e == 0 && n == 0) {
			return false
		}
		ended = true
		if e != 0 {
			a.lost, result = true, e
		} else if a.event.result < 0 {
			result = syscall.Errno(-a.event.result)
		}
		return true
	})
	if begun && err != nil {
		a.lost = true
		return true, err
	}
	return ended, result
}
