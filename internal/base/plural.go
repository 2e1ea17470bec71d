package base

import "fmt"

// Plural formats a count with its noun: "1 message", "2 messages".
func Plural[N int | int64 | uint64](n N, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
