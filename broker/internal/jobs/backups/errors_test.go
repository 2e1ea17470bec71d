package backups

import (
	"errors"
	"fmt"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/backupfile"
)

func TestAStoppedRestoreHasAStatusOfItsOwn(t *testing.T) {
	for _, c := range []struct {
		cause, status error
		text          string
	}{
		{backupfile.ErrCut, apitypes.ErrInvalid, "the backup is cut off; undone"},
		{Conflict{errors.New("q is full")}, apitypes.ErrRefused, "q is full; undone"},
		{fmt.Errorf("queue q: %w", apitypes.ErrNotFound), nil, "queue q: " + apitypes.ErrNotFound.Error() + "; undone"},
	} {
		err := stopped(c.cause, "; undone")
		for _, status := range []error{apitypes.ErrInvalid, apitypes.ErrRefused, apitypes.ErrNotFound} {
			if errors.Is(err, status) != (status == c.status) {
				t.Errorf("%v: the error is %v, want the status %v alone", c.cause, err, c.status)
			}
		}
		if got := err.Error(); got != c.text {
			t.Errorf("%v: the reason is %q, want %q", c.cause, got, c.text)
		}
	}
}
