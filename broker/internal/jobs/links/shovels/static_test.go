package shovels

import (
	"strings"
	"testing"
)

func TestAnInvalidStaticShovelSaysWhy(t *testing.T) {
	for keys, want := range map[string]string{
		`"src-declarations":[]`:                                          "Must specify",
		`"src-declarations":{}`:                                          "should be a list",
		`"src-declarations":[{"method":"basic.get","queue":"q"}]`:        "item 1: method should be",
		`"src-declarations":[{"method":"queue.declare","durabel":true}]`: "durabel",
		`"src-queue":"q","src-delete-after":1`:                           "can't delete itself",
	} {
		if got := CheckStatic("s", `{"src-uri":"amqp://","dest-uri":"amqp://",`+keys+"}"); !strings.Contains(got, want) {
			t.Errorf("%s: the problem is %q, want %q", keys, got, want)
		}
	}
}
