package files

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"sync"
	"syscall"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestSyncDataReturnsTheKernelsResult(t *testing.T) {
	f, err := os.Create(t.TempDir() + "/file")
	if err != nil {
		t.Fatal(err)
	}
	var syncing sync.WaitGroup
	for range 8 {
		syncing.Go(func() {
			for k := range 20 {
				if _, err := f.WriteAt([]byte{1}, int64(k)); err != nil {
					t.Error(err)
				}
				if err := syncData(f); err != nil {
					t.Error(err)
				}
			}
		})
	}
	syncing.Wait()
	if a := takeContext(); a == nil {
		t.Log("this kernel does not support asynchronous sync")
	} else {
		a.put()
		if a.event.result != 0 {
			t.Errorf("the completion's result is %d, want 0", a.event.result)
		}
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	if err := syncData(f); err == nil {
		t.Error("syncData succeeded on a closed file, want an error")
	}
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = errors.Join(r.Close(), w.Close()) }()
	if err := syncData(w); !errors.Is(err, syscall.EINVAL) {
		t.Errorf("syncing a pipe: %v, want EINVAL", err)
	}
}

// A sandbox may forbid some of the system calls for asynchronous I/O and allow others.
func TestSyncDataWorksInASandbox(t *testing.T) {
	const forbidden = "FILES_TEST_FORBIDDEN"
	if os.Getenv(forbidden) != "" {
		var call, code int
		if _, err := fmt.Sscan(os.Getenv(forbidden), &call, &code); err != nil {
			t.Fatal(err)
		}
		forbid(t, uint32(call), uint32(code))
		f, err := os.Create(t.TempDir() + "/file")
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(syncData(f), syncData(f), f.Close()); err != nil {
			t.Fatal(err)
		}
		if !idleContexts.none {
			t.Error("syncData did not detect that the calls are forbidden")
		}
		return
	}
	for name, call := range map[string]int{
		"io_setup": syscall.SYS_IO_SETUP, "io_submit": syscall.SYS_IO_SUBMIT, "io_getevents": syscall.SYS_IO_GETEVENTS,
	} {
		for _, code := range []syscall.Errno{syscall.EPERM, syscall.ENOSYS} {
			t.Run(fmt.Sprintf("%s: %v", name, code), func(t *testing.T) {
				again := exec.Command(os.Args[0], "-test.run=^TestSyncDataWorksInASandbox$")
				again.Env = append(os.Environ(), fmt.Sprintf("%s=%d %d", forbidden, call, code))
				if out, err := again.CombinedOutput(); err != nil {
					t.Errorf("the sandboxed test process failed: %v\n%s", err, out)
				}
			})
		}
	}
}

// forbid makes a system call fail from now on, in the whole process.
func forbid(t *testing.T, call, code uint32) {
	t.Helper()
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the call's number
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, Jf: 1, K: call},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ERRNO | code},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		t.Fatal(err)
	}
	_, _, e := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_TSYNC, uintptr(unsafe.Pointer(&program)))
	if e != 0 {
		testsupport.Impossible(t, "no seccomp filter can be installed: "+e.Error())
	}
}
