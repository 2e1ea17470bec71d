package setting

import (
	"errors"
	"fmt"
	"io"
	"testing"
)

func TestAMarkReachesEachProblemAndKeepsItsText(t *testing.T) {
	sentence := fmt.Errorf("%w, and then %w", io.EOF, io.ErrClosedPipe)
	plain := errors.Join(io.ErrShortWrite, errors.Join(sentence, io.ErrNoProgress))
	marked := AboutFlag("data", plain)
	if marked.Error() != plain.Error() || !errors.Is(marked, io.ErrClosedPipe) {
		t.Errorf("got %q, want the text and the causes of %q", marked, plain)
	}
	problems := Problems(marked)
	if len(problems) != 3 {
		t.Errorf("got the problems %q, want 3", problems)
	}
	for _, problem := range problems {
		if e, is := errors.AsType[*Error](problem); !is || e.Flag != "data" {
			t.Errorf("%q lacks the flag data", problem)
		}
	}
	if err := errors.Join(AboutFlag("data", nil), AboutFile("/f", nil)); err != nil {
		t.Errorf("marking nil gives %v, want nil", err)
	}
}
