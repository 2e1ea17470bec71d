package systemtest

import (
	"errors"
	"flag"
	"fmt"
	"strconv"
	"strings"
)

// SizesFlag defines the flag -sizes, which lists the numbers of brokers for a measurement.
func SizesFlag(sizes ...int) *[]int {
	flag.Func("sizes", fmt.Sprintf("the numbers of brokers to measure (default %v)", sizes), func(list string) error {
		sizes = nil
		for word := range strings.SplitSeq(strings.ReplaceAll(list, " ", ","), ",") {
			size, err := strconv.Atoi(word)
			if err != nil || size < 1 {
				return errors.New(`use numbers of brokers, such as "3 9"`)
			}
			sizes = append(sizes, size)
		}
		return nil
	})
	return &sizes
}
