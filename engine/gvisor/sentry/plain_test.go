package sentry

import (
	"reflect"
	"testing"

	"gvisor.dev/gvisor/pkg/sentry/kernel"
	loader "gvisor.dev/gvisor/runsc/boot"
)

func TestKernelOf(t *testing.T) {
	if f, ok := reflect.TypeFor[loader.Loader]().FieldByName("k"); !ok || f.Type != reflect.TypeFor[*kernel.Kernel]() {
		t.Errorf("gVisor's loader has its kernel elsewhere: the field k is %+v", f)
	}
}
