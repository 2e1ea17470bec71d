package fieldvalue

import (
	"bytes"
	"testing"
)

func TestValuesArePrintedAsErlangTerms(t *testing.T) {
	for want, v := range map[string]any{`<<"a">>`: "a", "1.0": 1.0, "1.0e20": 1e20, "[{bool,true}]": []any{true}, "undefined": nil} {
		if got := string(AppendTerm(nil, v)); got != want {
			t.Errorf("%v is printed as %s, want %s", v, got, want)
		}
	}
}

func TestAnIntegerEqualsAFloatOnlyAsAHeader(t *testing.T) {
	if !bytes.Equal(AppendComparable(nil, int8(1)), AppendComparable(nil, 1.0)) {
		t.Error("the headers 1 and 1.0 differ, want them equal")
	}
	if SameArgument(int8(1), 1.0) || !SameArgument(int8(1), int64(1)) {
		t.Error("want the argument 1 equal to 1 of another width, but not to 1.0")
	}
}
