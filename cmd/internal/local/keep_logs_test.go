package local

import (
	"fmt"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/agent/node/config"
)

func TestKeepLogsFlags(t *testing.T) {
	for _, tt := range []struct{ age, size, want string }{
		{"", "", "0s 0"}, {"90d", "5g", "2160h0m0s 5368709120"}, {"", "0", "0s -1"},
		{"0", "", "write a time such as"}, {"5m", "", "at least 1h"},
		{"", "-1", "write a size such as"}, {"", "500", "at least 1m"},
	} {
		o := NewUpOptions()
		o.keepLogsFor, o.keepLogsSize, o.ListenAddr = tt.age, tt.size, "127.0.0.1"
		err := o.parseKeepLogs()
		if err == nil {
			_, err = config.NewSettings(o.Config)
		}
		if got := fmt.Sprint(o.KeepLogsFor, " ", o.KeepLogsSize, " ", err); !strings.Contains(got, tt.want) {
			t.Errorf("%+v: %s", tt, got)
		}
	}
}
