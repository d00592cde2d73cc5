package replication

import (
	"testing"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

func TestMain(m *testing.M) { lab.Main(m) }
