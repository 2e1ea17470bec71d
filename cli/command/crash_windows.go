package command

// abortOnCrash does nothing: Windows has no SIGABRT, and a crash keeps Go's exit code 2.
func abortOnCrash() {}
