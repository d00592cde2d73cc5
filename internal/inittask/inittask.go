// Package inittask skips or postpones the initialization of packages.
//
// Go initializes every package of a program, whatever the process is for. That would be half of the memory of a helper
// that lives as long as a container, and half of the time of a short command. The language has no way to avoid it, so
// this package marks packages as initialized in the runtime's list. It knows that list only for the Go of go.mod. With
// a later one it does nothing, and processes are only larger and slower to start.
//
// It imports next to nothing, so that its callers can be initialized before nearly all other packages.
package inittask

import (
	"runtime"
	"sync"
	"unsafe"
)

// task is the beginning of the runtime's record of a package's initialization. It has been the same since Go 1.21.
type task struct {
	state     uint32
	functions uint32
	first     uintptr // the address of the first function; the others follow
}

const (
	pending = 0
	done    = 2
)

func (t *task) importPath() string { return packageOf(runtime.FuncForPC(t.first).Name()) }

// run calls the package's functions as the runtime does.
func (t *task) run() {
	addresses := unsafe.Slice(&t.first, t.functions)
	for i := range addresses {
		value := &addresses[i] // the value of a function is a pointer to its address
		function := *(*func())(unsafe.Pointer(&value))
		function()
	}
}

// SkipUntil skips the packages that would be initialized before the package last, except for those that are needed. It
// must be called from an init function. The process has to end within the initialization of last, and needed has to
// accept everything that last imports, directly or not.
func SkipUntil(last string, needed func(importPath string) bool) {
	for _, t := range tasks() {
		if t.state != pending {
			continue
		}

		path := t.importPath()
		if path == last {
			return
		}
		if !needed(path) {
			t.state = done
		}
	}
}

var postponed []*task

// Postpone leaves the matching packages uninitialized until Resume. It must be called from an init function. A package
// that imports one of them must not use it before that, in particular not in its own initialization.
func Postpone(matches func(importPath string) bool) {
	for _, t := range tasks() {
		if t.state == pending && matches(t.importPath()) {
			t.state = done
			postponed = append(postponed, t)
		}
	}
}

var resumed sync.Once

// Resume initializes the postponed packages in their usual order, once. Any goroutine may call it, but no init
// function.
func Resume() {
	resumed.Do(func() {
		for _, t := range postponed {
			t.run()
		}
	})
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
