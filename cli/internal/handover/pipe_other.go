//go:build unix && !linux

package handover

// unread returns 0 if the reader has read all that was written. macOS reports the unread bytes as the pipe's size,
// but only while the pipe has a reader. So the last message of a reader that quits at once may count as unread.
func (p *pipe) unread() (int, error) {
	info, err := p.file.Stat()
	if err != nil {
		return 0, err
	}
	if p.poll(0)&hungUp != 0 {
		return 0, ErrReaderQuit
	}
	if p.isSocket { // A socket doesn't tell what its peer has read.
		return 0, nil
	}
	return int(info.Size()), nil
}

// Only Linux can change the capacity of a pipe.
func capacityOf(int) int   { return 0 }
func setCapacity(int, int) {}
