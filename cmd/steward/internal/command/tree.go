package command

import (
	"fmt"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/term"
)

// Group returns a command that only holds others. Its name begins with the names of the groups above it.
func Group(name, usage string, commands ...*cli.Command) *cli.Command {
	return &cli.Command{
		Name: name[strings.LastIndexByte(name, ' ')+1:], Usage: usage, UsageText: "steward " + name +
			" COMMAND [flags] [arguments]", Subcommands: commands,
		Action: func(c *cli.Context) error {
			return fail.New(fail.Usage, fmt.Errorf("`steward %s` needs a command", name),
				"steward "+name+" --help")
		},
	}
}

// Equip adds to every command its usage line, the global flags, and errors instead of help texts for wrong
// usage.
func Equip(path string, commands []*cli.Command) {
	for _, c := range commands {
		c.HideHelpCommand, c.Description = true, Wrapped(c.Description)
		c.OnUsageError = func(ctx *cli.Context, err error, _ bool) error { return wrongFlag(ctx, err) }
		if len(c.Subcommands) > 0 {
			Equip(path+c.Name+" ", c.Subcommands)
			if len(c.Flags) > 0 {
				c.Flags = append(c.Flags, GlobalFlags(Uses[path+c.Name])...)
			}
			continue
		}
		if c.UsageText == "" {
			c.UsageText = strings.Join(strings.Fields("steward "+path+c.Name+" "+c.ArgsUsage), " ") +
				" [flags]"
		}
		c.Flags = append(c.Flags, GlobalFlags(Uses[path+c.Name])...)
	}
}

// helpWidth leaves room for the margin of help texts on 80 columns.
const helpWidth = 76

// Wrapped breaks the paragraphs of a help text into lines. Indented lines, such as examples, stay unchanged.
func Wrapped(text string) string {
	var out, paragraph []string
	for line := range strings.SplitSeq(text+"\n", "\n") {
		if line != "" && line[0] != ' ' {
			paragraph = append(paragraph, line)
			continue
		}
		if paragraph != nil {
			out = append(out, term.Wrap(strings.Join(paragraph, " "), helpWidth)...)
			paragraph = nil
		}
		out = append(out, line)
	}
	return strings.TrimRight(strings.Join(out, "\n"), "\n")
}

// Uses lists the global flags that a command's help shows. Commands without etcd's flags do not search this
// machine for an etcd.
var Uses = map[string]part{
	"backup create":       AnyStore | anyEtcd | sealing,
	"setup":               changing,
	"backup kit":          AnyStore | sealing,
	"backup list":         AnyStore,
	"backup show":         AnyStore,
	"backup verify":       reading,
	"backup prune":        AnyStore | asking | signatures,
	"backup compact":      reading | sealing,
	"backup export":       reading,
	"backup copy":         AnyStore | signatures,
	"backup rekey":        reading | sealing,
	"backup trust list":   AnyStore,
	"backup trust add":    AnyStore | asking,
	"backup trust revoke": AnyStore | asking,
	"backup trust adopt":  AnyStore | asking | opening,
	"restore":             reading | asking | whichEtcd,
	"restore data-dir":    reading | asking | whichEtcd,
	"restore plan":        reading | changing,
	"restore run":         reading | changing,
	"restore status":      AnyStore,
	"restore rollback":    AnyStore | anyEtcd | asking,
	"restore survivor":    reading | changing,
	"restore verify":      reading | anyEtcd,
	"restore kit":         reading | asking,
	"drill":               reading,
	"identity new":        Everywhere,
	"identity check":      reading,
	"member list":         anyEtcd,
	"member add":          changing,
	"member join":         AnyStore | anyEtcd | asking,
	"member replace":      changing,
	"member remove":       changing,
	"member promote":      changing,
	"member update":       changing,
	"member upgrade plan": changing,
	"member upgrade run":  changing,
	"member move-leader":  anyEtcd,
	"tls enable":          rolling,
	"tls rotate leaf":     rolling,
	"tls rotate ca":       rolling,
	"tls check":           anyEtcd,
	"health":              AnyStore | anyEtcd,
	"fleet":               AnyStore,
	"audit":               AnyStore,
	"tls init":            AnyStore | sealing | opening,
	"tls issue":           anyEtcd | opening | asking,
	"tls csr":             whichEtcd,
	"tls install":         whichEtcd | asking,
	"tls recover":         whichEtcd | asking | opening,
	"tls renew":           AnyStore | anyEtcd | opening,
	"kube get":            reading | objectFormats,
	"kube census":         reading,
	"keys get":            reading,
	"keys history":        reading,
	"keys diff":           reading | anyEtcd,
	"kube apply":          reading | asking,
	"kube verify":         reading | anyEtcd,
	"kube diff":           reading | anyEtcd,
	"kube history":        reading,
	"doctor":              whichEtcd,
	"defrag":              AnyStore | anyEtcd | asking,
	"compact":             AnyStore | anyEtcd,
	"alarm list":          anyEtcd,
	"alarm disarm":        anyEtcd,
	"pause":               AnyStore,
	"nospace":             changing,
	"plan list":           AnyStore,
	"plan show":           AnyStore,
	"plan status":         AnyStore,
	"plan run":            AnyStore | anyEtcd | asking,
	"plan rollback":       AnyStore | anyEtcd | asking,
	"plan close":          AnyStore,
}

const (
	CompleteName = "complete"
	// CompleteTimeout is how long a person waits for names from the store or from etcd.
	CompleteTimeout = 2 * time.Second
	// MaxCandidates bounds what a shell receives.
	MaxCandidates = 200
)
