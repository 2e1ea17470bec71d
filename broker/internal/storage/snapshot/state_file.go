package snapshot

import (
	"errors"
	"hash/crc32"
	"io"

	"github.com/mirrormq/mirrormq/internal/host/files"
)

var errCorrupted = errors.New("a checkpoint that came from another broker is corrupt on disk: check whether the disk is full or failing")

// castagnoli is the polynomial of the checksum over a checkpoint.
var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// stateFile is the temporary file for a checkpoint that comes from another broker.
type stateFile struct {
	system files.System
	file   files.File
	size   uint64
	sum    uint32
}

func newStateFile(system files.System, data string) (*stateFile, error) {
	file, err := files.CreateTemp(system, data, receivedPattern)
	if err != nil {
		return nil, err
	}
	return &stateFile{system: system, file: file}, nil
}

func (f *stateFile) write(b []byte) error {
	f.size += uint64(len(b))
	f.sum = crc32.Update(f.sum, castagnoli, b)
	_, err := f.file.Write(b)
	return err
}

// content returns a reader of the whole file. At EOF the reader returns errCorrupted if the bytes
// differ from those written. This check is needed because the file is never synced: on a full disk,
// a write may fail silently in the background.
func (f *stateFile) content() (io.Reader, error) {
	_, err := f.file.Seek(0, io.SeekStart)
	return &checkedReader{in: f.file, want: f.sum}, err
}

func (f *stateFile) remove() {
	_ = f.file.Close() // The file is not needed any more.
	_ = f.system.Remove(f.file.Name())
}

type checkedReader struct {
	in        io.Reader
	sum, want uint32
}

func (r *checkedReader) Read(b []byte) (int, error) {
	n, err := r.in.Read(b)
	r.sum = crc32.Update(r.sum, castagnoli, b[:n])
	if err == io.EOF && r.sum != r.want {
		err = errCorrupted
	}
	return n, err
}
