package files

import (
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

func TestReadPasswordNormalizesEncodings(t *testing.T) {
	for _, saved := range []string{
		"s3crét", "s3crét\n", "\ufeffs3crét\r\n", "s3crét\n\n  \n", "\ns3crét\r",
		"\xff\xfes\x003\x00c\x00r\x00\xe9\x00t\x00\r\x00\n\x00", "s\x003\x00c\x00r\x00\xe9\x00t\x00",
	} {
		if got, err := ReadPassword("--flag", strings.NewReader(saved)); got != "s3crét" || err != nil {
			t.Errorf("ReadPassword(%q) = %q, %v; want s3crét", saved, got, err)
		}
	}
	if _, err := ReadPassword("--flag", strings.NewReader("s3cr\xe9t\n")); err == nil || exit.Classify(err).Code != exit.Usage ||
		!strings.Contains(err.Error(), "--flag: line 1 is not UTF-8 text: save the file as UTF-8") {
		t.Errorf("Windows-1252: got %v, want an error that asks for UTF-8", err)
	}
}

func TestBlanksInAPasswordCauseAWarning(t *testing.T) {
	for password, want := range map[string]string{"a b": "", " a": "with a space", "a\u00a0": "with a space", "a\u00a0b": "no-break space"} {
		var told strings.Builder
		WarnOfBlanks(cli.NewContext(&cli.App{ErrWriter: &told}, nil, nil), "--flag", password)
		if !strings.Contains(told.String(), want) || (want == "") != (told.Len() == 0) {
			t.Errorf("the warning for password %q is %q, want it to contain %q (no warning if that is empty)", password, told.String(), want)
		}
	}
}
