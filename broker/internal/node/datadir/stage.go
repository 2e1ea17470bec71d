package datadir

import (
	"errors"
	"io/fs"
	"strings"

	"github.com/mirrormq/mirrormq/internal/backbone"
)

// stageFile, in the data directory, says whether the broker may talk plain text although it has a cluster secret. It
// holds a backbone.Stage. Releases up to 0.7.0 neither write nor read it.
const stageFile = "encryption"

// ReadStage returns the stored stage. Without the file, only a member of an older release's cluster may talk plain
// text. A damaged file allows none, and the broker then learns its stage from the others.
func ReadStage(data Directory) (stage backbone.Stage, isStored bool) {
	content, err := data.read(stageFile)
	stage = backbone.Stage(strings.TrimSpace(string(content)))
	switch {
	case stage == backbone.PlainNever || stage == backbone.PlainAllowed || stage == backbone.PlainEnded:
		return stage, true
	case errors.Is(err, fs.ErrNotExist) && !IsNew(data) && !IsStandalone(data):
		return backbone.PlainAllowed, false
	}
	return backbone.PlainNever, false
}

// WriteStage durably replaces the stored stage.
func WriteStage(data Directory, stage backbone.Stage) error {
	return data.write(stageFile, []byte(stage+"\n"))
}
