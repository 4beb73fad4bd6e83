package settings

import (
	"strings"
	"testing"
	"testing/fstest"
)

func TestHistoryWarning(t *testing.T) {
	const gigabyte = "MemTotal:        1000000 kB\nMemFree: 5 kB\n"
	for name, test := range map[string]struct {
		histories int64
		unit      string
		files     map[string]string
		want      string
	}{
		"no limit is known":    {640e6, "", nil, ""},
		"they fit":             {128e6, "268435456\n", map[string]string{"proc/meminfo": gigabyte, "sys/fs/cgroup/memory.max": "max\n"}, ""},
		"the service":          {192e6, "268435456\n", map[string]string{"proc/meminfo": gigabyte}, "about 320 MB of memory once its histories are full, but the service is limited to 268 MB"},
		"the host":             {704e6, "infinity\n", map[string]string{"proc/meminfo": gigabyte}, "this host has 1024 MB"},
		"a container":          {128e6, "", map[string]string{"sys/fs/cgroup/memory.max": "134217728\n"}, "its container is limited to 134 MB"},
		"control groups of v1": {128e6, "", map[string]string{"sys/fs/cgroup/memory/memory.limit_in_bytes": "134217728\n"}, "134 MB"},
		"a privileged pod":     {128e6, "", map[string]string{"proc/self/cgroup": "0::/pods/a\n", "sys/fs/cgroup/pods/a/memory.max": "134217728\n"}, "134 MB"},
	} {
		root := fstest.MapFS{}
		for file, text := range test.files {
			root[file] = &fstest.MapFile{Data: []byte(text)}
		}

		if have := historyWarning(test.histories, memoryLimits(root, test.unit)); !strings.Contains(have, test.want) || test.want == "" && have != "" {
			t.Errorf("%s: the warning is %q, want %q", name, have, test.want)
		}
	}
}
