// Package procstat reads the resource use of processes from Linux's /proc: CPU time,
// thread switches, memory, and the bytes that they write to disks. It also counts the traffic between them,
// and the flushes of a disk.
package procstat

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"
)

// clockTick is the unit of CPU times in /proc/pid/stat: USER_HZ is 100 on every
// architecture that Go supports.
const clockTick = 10 * time.Millisecond

// Usage is the resource use of processes and their descendants.
type Usage struct {
	// CPU is the user and system time so far, including threads that have ended. Descendants that
	// have exited and were waited for count too, in steps of 10 ms.
	CPU time.Duration
	// Switches counts how often the living threads have gone to sleep (voluntary context switches).
	Switches int64
	// RSS is the resident memory in bytes, and PeakRSS is its peak. For several processes, PeakRSS is
	// the sum of their peaks.
	RSS, PeakRSS int64
	// Anonymous is the part of RSS that no file backs. It leaves out the pages of the program.
	Anonymous int64
	// Written is the number of bytes written to disk so far, or -1 if unknown.
	Written int64
}

func (u *Usage) add(other Usage) {
	u.CPU += other.CPU
	u.Switches += other.Switches
	u.RSS += other.RSS
	u.Anonymous += other.Anonymous
	u.PeakRSS += other.PeakRSS
	if other.Written < 0 || u.Written < 0 {
		u.Written = -1
		return
	}
	u.Written += other.Written
}

// Of adds up the usage of the processes and all their descendants. Descendants are included because
// RabbitMQ's virtual machine is a child of RabbitMQ's start script. An error means that a process has
// exited or that there is no /proc.
func Of(pids ...int) (Usage, error) {
	children, err := processChildren()
	if err != nil {
		return Usage{}, err
	}
	var total Usage
	for _, pid := range pids {
		usage, err := One(pid)
		if err != nil {
			return Usage{}, fmt.Errorf("procstat: process %d: %w", pid, err)
		}
		total.add(usage)
		for _, child := range familyIn(children, pid)[1:] {
			if usage, err := One(child); err == nil { // An error means that the child has exited meanwhile.
				total.add(usage)
			}
		}
	}
	return total, nil
}

// Family returns the id of a process, followed by the ids of its descendants.
func Family(pid int) ([]int, error) {
	children, err := processChildren()
	if err != nil {
		return nil, err
	}
	return familyIn(children, pid), nil
}

func familyIn(children map[int][]int, pid int) []int {
	family := []int{pid}
	for i := 0; i < len(family); i++ {
		family = append(family, children[family[i]]...)
	}
	return family
}

// processChildren returns the ids of all processes, grouped by the id of their parent.
func processChildren() (map[int][]int, error) {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		// Don't wrap the error: callers would take the wrapped error to mean that a process has exited.
		return nil, fmt.Errorf("procstat: process usage needs Linux's /proc: %v", err)
	}
	children := make(map[int][]int)
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue
		}
		fields, err := statFields(pid)
		if err != nil {
			continue
		}
		if parent, err := strconv.Atoi(string(fields[1])); err == nil {
			children[parent] = append(children[parent], pid)
		}
	}
	return children, nil
}

// statFields returns the fields of /proc/pid/stat, starting with the third (proc(5)). The second
// field is the program's name, which may contain spaces and brackets.
func statFields(pid int) ([][]byte, error) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return nil, err
	}
	fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
	if len(fields) < 15 {
		return nil, fmt.Errorf("/proc/%d/stat has only %d fields after the name, expected at least 15", pid, len(fields))
	}
	return fields, nil
}

// One returns the usage of one process, without its descendants.
func One(pid int) (Usage, error) {
	fields, err := statFields(pid)
	if err != nil {
		return Usage{}, err
	}
	var usage Usage
	times := fields[11:15] // utime, stime, cutime, cstime
	if own, known := clockCPU(pid); known {
		usage.CPU, times = own, times[2:]
	}
	for _, field := range times {
		ticks, err := strconv.ParseInt(string(field), 10, 64)
		if err != nil {
			return Usage{}, err
		}
		usage.CPU += time.Duration(ticks) * clockTick
	}
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return Usage{}, err
	}
	// Sizes are in KiB. A kernel thread or a zombie has none.
	usage.RSS = max(number(status, "VmRSS:"), 0) << 10
	usage.Anonymous = max(number(status, "RssAnon:"), 0) << 10
	usage.PeakRSS = max(number(status, "VmHWM:"), 0) << 10
	usage.Written, usage.Switches = writtenBytes(pid), switches(pid)
	return usage, nil
}

// switches adds up the voluntary context switches of a process's threads. The process's own status
// file counts only the first thread.
func switches(pid int) (sum int64) {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", pid)) // The pattern is valid.
	for _, path := range threads {
		status, _ := os.ReadFile(path) // A thread that has just ended counts as 0.
		sum += max(number(status, "voluntary_ctxt_switches:"), 0)
	}
	return sum
}

// writtenBytes returns write_bytes from /proc/pid/io (proc(5)): the bytes that the process has put
// into the page cache to be written to a disk. It returns -1 if the file can't be read.
func writtenBytes(pid int) int64 {
	io, _ := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid))
	return number(io, "write_bytes:")
}

// number returns the number that follows a name at the start of a line, or -1 if there is none.
func number(text []byte, name string) int64 {
	_, rest, _ := bytes.Cut(text, []byte("\n"+name))
	var n int64
	if _, err := fmt.Sscan(string(rest), &n); err != nil {
		return -1
	}
	return n
}

// MiB formats a number of bytes in mebibytes.
func MiB(n int64) string { return fmt.Sprintf("%.0f MiB", float64(n)/(1<<20)) }
