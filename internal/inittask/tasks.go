//go:build !go1.28

package inittask

import "unsafe"

// moduleData is the runtime's description of the program (moduledata). The runtime keeps this variable for those who
// link to it, but not the places of its fields. After an update of Go, check them in runtime/symtab.go, and task in
// runtime/proc.go.
//
//go:linkname moduleData runtime.lastmoduledatap
var moduleData *struct {
	_     [22]uintptr
	text  uintptr // where the program begins
	_     [11]uintptr
	end   uintptr
	_     [21]uintptr
	tasks []*task
}

// tasks returns the tasks of all packages, in the order in which they run.
func tasks() []*task {
	at := uintptr(unsafe.Pointer(unsafe.SliceData(moduleData.tasks)))
	if at < moduleData.text || at >= moduleData.end || len(moduleData.tasks) != cap(moduleData.tasks) {
		return nil // the fields have moved
	}
	return moduleData.tasks
}
