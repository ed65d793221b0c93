package doctor

import (
	"bytes"
	"regexp"
	"strconv"
	"time"
)

var (
	// supervised matches a line of k0s, which names the program that has written the message.
	supervised = regexp.MustCompile(`level=\w+ msg=(".*"|\S+)(?: \w+=\S+)* component=(\S+)(?: \w+=.*)?$`)
	// distribution matches journald's tag of a program that runs etcd beside the control plane.
	distribution = regexp.MustCompile(`(?:^|\s)(?:k0s|k3s|rke2)\[\d+\]: `)
	// notOfEtcd matches the formats of the others in such a journal. Their fatal errors end etcd too.
	notOfEtcd = regexp.MustCompile(`^(?:[IWE]\d{4} \d\d:|(?:time="[^"]*" )?level=(?:debug|info|warning|error) )|` +
		`"logger":"etcd-client"`)
)

// A sharedJournal is that of a distribution, whose service also runs the control plane.
type sharedJournal struct {
	serves bool
	joined time.Time // when k0s has last added a member
}

// read leaves of a line what etcd has written. It returns false for a line of another program: a controller's
// "permission denied" says nothing about etcd. The lines of any other log stay as they are.
func (j *sharedJournal) read(l *line) bool {
	if bytes.Contains(l.text, []byte(" component=")) {
		if m := supervised.FindSubmatch(l.text); m != nil {
			return string(m[2]) == "etcd" && j.readSupervised(l, string(m[1]))
		}
	}
	head := l.text[:min(len(l.text), headMax)]
	end := bytes.Index(head, []byte("]: ")) + len("]: ")
	return end < len("]: ") || !distribution.Match(head[:end]) || !notOfEtcd.Match(head[end:])
}

func (j *sharedJournal) readSupervised(l *line, quoted string) bool {
	if message, err := strconv.Unquote(quoted); err == nil {
		l.text = []byte(message)
	}
	j.serves = containsAny(l.text, started) || j.serves && !bytes.Contains(l.text, []byte("starting an etcd server"))
	if j.serves && bytes.Contains(l.text, []byte(`"msg":"added member"`)) {
		j.joined = l.at
	}
	return true
}

// isJoining reports whether a new member is starting. k0s adds it as a voter, so a cluster of one has no
// quorum meanwhile.
func (j *sharedJournal) isJoining(l line) bool {
	return !j.joined.IsZero() && l.at.Sub(j.joined) < stopMax
}
