package datadir

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"

	"github.com/mirrormq/mirrormq/internal/model/clustertime"
)

// timeFile, in the data directory, holds a clustertime.Record. Like a shadow, it begins with the checksum of the rest,
// because a wrong digit would set the whole cluster's time.
const timeFile = "time"

// ReadTime returns the zero record if the directory has none.
func ReadTime(data Directory) (r clustertime.Record, err error) {
	file, err := data.read(timeFile)
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	if err != nil {
		return r, err
	}
	_, content, _ := bytes.Cut(file, []byte("\n"))
	if !bytes.Equal(file, encodeShadow(content)) {
		return r, data.damaged(timeFile, errors.New("wrong checksum"))
	}
	err = json.Unmarshal(content, &r)
	return r, err
}

// WriteTime durably replaces the record.
func WriteTime(data Directory, r clustertime.Record) error {
	content, _ := json.Marshal(r) // Can't fail for this type.
	return data.write(timeFile, encodeShadow(content))
}
