package slim

import "runtime"

// Go initializes every package of a program, whatever the process is for. A helper that lives as long as a container
// would keep the tables of hundreds of them, which is half of its memory. The language has no way to avoid that, so
// skipUntil marks them as initialized in the runtime's list. It knows that list only for the Go of go.mod. With a later
// one it does nothing, and the process is only larger.

// task is the beginning of the runtime's record of a package's initialization. It has been the same since Go 1.21.
type task struct {
	state     uint32
	functions uint32
	first     uintptr
}

const (
	pending = 0
	done    = 2
)

// skipUntil skips the packages that would be initialized before the package last, except for those that are needed. It
// must be called from an init function. The process has to end within the initialization of last, and needed has to
// accept everything that last imports, directly or not.
func skipUntil(last string, needed func(importPath string) bool) {
	for _, t := range tasks() {
		if t.state != pending || t.functions == 0 {
			continue
		}
		path := packageOf(runtime.FuncForPC(t.first).Name())
		if path == last {
			return
		}
		if !needed(path) {
			t.state = done
		}
	}
}

// packageOf returns the import path in the name of a function, such as "example.com/a/b.init.0".
func packageOf(function string) string {
	end := len(function)
	for i := end - 1; i >= 0 && function[i] != '/'; i-- {
		if function[i] == '.' {
			end = i
		}
	}
	return function[:end]
}

// isStandard reports whether a package belongs to the standard library.
func isStandard(importPath string) bool {
	for _, c := range importPath {
		if c == '.' || c == '/' {
			return c == '/'
		}
	}
	return true
}
