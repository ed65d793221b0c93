package main

import (
	"fmt"
	"io"
	"strings"

	"github.com/urfave/cli/v2"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/term"
	"etcd-steward/internal/version"
)

const description = `stewardd takes backups on schedule. steward lists, verifies and restores them, takes one now, and changes members.

At 3 a.m. with a dead control plane, in this order:
   steward backup list
   steward restore plan       (if you start etcd yourself: restore data-dir)

A first backup of any etcd, without root; each command prints the next one:
   steward identity new

Flags may stand anywhere. Their defaults come from /etc/steward/steward.yaml, then from what runs on this machine;
` + "`steward config show`" + ` prints all values and their sources.

Exit codes:
   0    done and verified
   1    failed
   2    wrong usage
   3    a check found problems
   4    refused as unsafe
   130  interrupted

Results go to standard output, everything else to standard error.`

// newApp returns the command line. None of it is global, so that every test can have its own.
func newApp(stdin io.Reader, stdout, stderr io.Writer) *cli.App {
	app := &cli.App{
		Name:            "steward",
		Usage:           "keep etcd recoverable",
		UsageText:       "steward COMMAND [flags] [arguments]",
		Description:     wrapped(description),
		Version:         version.Get().Version,
		Reader:          stdin,
		Writer:          stdout,
		ErrWriter:       stderr,
		Flags:           globalFlags(all),
		HideHelpCommand: true,
		ExitErrHandler:  func(*cli.Context, error) {}, // run prints errors and returns the exit code
		Commands: []*cli.Command{
			setupCommand(),
			group("backup", "take, list, verify, prune, compact, export and copy backups",
				backupCreateCommand(), backupKitCommand(), backupListCommand(), backupShowCommand(),
				backupVerifyCommand(), backupPruneCommand(), backupCompactCommand(), backupExportCommand(),
				backupCopyCommand(), backupRekeyCommand(), backupTrustGroup()),
			restoreGroup(),
			drillCommand(), identityGroup(),
			group("member", "list, add, join, replace and remove members of a cluster",
				memberListCommand(), memberAddCommand(), memberJoinCommand(), memberReplaceCommand(),
				memberRemoveCommand(), memberPromoteCommand(), memberUpdateCommand(),
				memberMoveLeaderCommand(), memberUpgradeGroup()),
			healthCommand(),
			fleetCommand(), auditCommand(),
			tlsGroup(),
			kubeGroup(),
			group("keys", "read keys at any restore point, without restoring anything", keysGetCommand(),
				keysHistoryCommand(), keysDiffCommand()),
			group("plan", "list, resume and roll back multi-host plans", planListCommand(), planShowCommand(),
				planStatusCommand(), planRunCommand(), planRollbackCommand(), planCloseCommand()),
			doctorCommand(),
			defragCommand(),
			compactCommand(),
			group("alarm", "list and disarm etcd's alarms", alarmListCommand(), alarmDisarmCommand()),
			nospaceCommand(),
			pauseCommand(),
			group("config", "show the configuration of steward and stewardd", configShowCommand()),
			versionCommand(), completionCommand(), completeCommand(), manCommand(),
			survivorEtcdCommand(), survivorCheckCommand(), drillEtcdCommand(),
		},
	}
	equip("", app.Commands)
	return app
}

// group returns a command that only holds others. Its name begins with the names of the groups above it.
func group(name, usage string, commands ...*cli.Command) *cli.Command {
	return &cli.Command{
		Name: name[strings.LastIndexByte(name, ' ')+1:], Usage: usage, UsageText: "steward " + name +
			" COMMAND [flags] [arguments]", Subcommands: commands,
		Action: func(c *cli.Context) error {
			return fail.New(fail.Usage, fmt.Errorf("`steward %s` needs a command", name),
				"steward "+name+" --help")
		},
	}
}

// equip adds to every command its usage line, the global flags, and errors instead of help texts for wrong
// usage.
func equip(path string, commands []*cli.Command) {
	for _, c := range commands {
		c.HideHelpCommand, c.Description = true, wrapped(c.Description)
		c.OnUsageError = func(ctx *cli.Context, err error, _ bool) error { return wrongFlag(ctx, err) }
		if len(c.Subcommands) > 0 {
			equip(path+c.Name+" ", c.Subcommands)
			if len(c.Flags) > 0 {
				c.Flags = append(c.Flags, globalFlags(uses[path+c.Name])...)
			}
			continue
		}
		if c.UsageText == "" {
			c.UsageText = strings.Join(strings.Fields("steward "+path+c.Name+" "+c.ArgsUsage), " ") +
				" [flags]"
		}
		c.Flags = append(c.Flags, globalFlags(uses[path+c.Name])...)
	}
}

// helpWidth leaves room for the margin of help texts on 80 columns.
const helpWidth = 76

// wrapped breaks the paragraphs of a help text into lines. Indented lines, such as examples, stay unchanged.
func wrapped(text string) string {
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

// uses lists the global flags that a command's help shows. Commands without etcd's flags do not search this
// machine for an etcd.
var uses = map[string]part{
	"backup create":       anyStore | anyEtcd | sealing,
	"setup":               changing,
	"backup kit":          anyStore | sealing,
	"backup list":         anyStore,
	"backup show":         anyStore,
	"backup verify":       reading,
	"backup prune":        anyStore | asking | signatures,
	"backup compact":      reading | sealing,
	"backup export":       reading,
	"backup copy":         anyStore | signatures,
	"backup rekey":        reading | sealing,
	"backup trust list":   anyStore,
	"backup trust add":    anyStore | asking,
	"backup trust revoke": anyStore | asking,
	"backup trust adopt":  anyStore | asking | opening,
	"restore":             reading | asking | whichEtcd,
	"restore data-dir":    reading | asking | whichEtcd,
	"restore plan":        reading | changing,
	"restore run":         reading | changing,
	"restore status":      anyStore,
	"restore rollback":    anyStore | anyEtcd | asking,
	"restore survivor":    reading | changing,
	"restore verify":      reading | anyEtcd,
	"restore kit":         reading | asking,
	"drill":               reading,
	"identity new":        everywhere,
	"identity check":      reading,
	"member list":         anyEtcd,
	"member add":          changing,
	"member join":         anyStore | anyEtcd | asking,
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
	"health":              anyStore | anyEtcd,
	"fleet":               anyStore,
	"audit":               anyStore,
	"tls init":            anyStore | sealing | opening,
	"tls issue":           anyEtcd | opening | asking,
	"tls csr":             whichEtcd,
	"tls install":         whichEtcd | asking,
	"tls recover":         whichEtcd | asking | opening,
	"tls renew":           anyStore | anyEtcd | opening,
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
	"defrag":              anyStore | anyEtcd | asking,
	"compact":             anyStore | anyEtcd,
	"alarm list":          anyEtcd,
	"alarm disarm":        anyEtcd,
	"pause":               anyStore,
	"nospace":             changing,
	"plan list":           anyStore,
	"plan show":           anyStore,
	"plan status":         anyStore,
	"plan run":            anyStore | anyEtcd | asking,
	"plan rollback":       anyStore | anyEtcd | asking,
	"plan close":          anyStore,
}
