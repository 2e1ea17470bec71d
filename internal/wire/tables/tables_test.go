package tables

import (
	"encoding/json"
	"reflect"
	"testing"
)

type table map[string]any

func TestNumbersAndNestedTablesGetTheCodecsTypes(t *testing.T) {
	got := Convert[table](map[string]any{
		"whole": json.Number("9007199254740993"), "fraction": json.Number("1.5"), "bytes": []byte("b"), "none": nil,
		"list": []map[string]any{{"inner": json.Number("1")}},
	})
	want := table{"whole": int64(9007199254740993), "fraction": 1.5, "bytes": []byte("b"), "none": nil, "list": []any{table{"inner": int64(1)}}}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %#v, want %#v", got, want)
	}
	if Convert[table](nil) == nil {
		t.Error("no table becomes nil, want an empty one")
	}
}
