// Package sample takes the bugs with which the runner is tested.
package sample

func answer() int {
	return 42
}

func question() string {
	return "asking"
}
