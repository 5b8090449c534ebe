// A plugin for run.sh, on HashiCorp's library. Its file name says whether it is a processor, an
// executor, or an executor for Dkron before 4.0.9. The setting "do" says what it does.
package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/rpc"
	"os"
	"os/exec"
	"strings"

	"github.com/hashicorp/go-plugin"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/timestamppb"
)

func main() {
	config := plugin.ServeConfig{}
	config.ProtocolVersion = 1
	config.MagicCookieKey = "DKRON_PLUGIN_MAGIC_COOKIE"
	config.MagicCookieValue = "b29a76488b6f3ca7955c5f769b50641f0fcd88748d8cedecda313d516320ca19"
	config.Plugins = plugin.PluginSet{"processor": Processor{}}
	if strings.Contains(os.Args[0], "dkron-executor-") {
		config.Plugins = plugin.PluginSet{"executor": executor{}}
		config.GRPCServer = plugin.DefaultGRPCServer
	}
	plugin.Serve(&config)
}

// chatter prints more than pipes and windows hold, so it blocks unless the agent reads it.
func chatter() {
	for range 40 {
		fmt.Println(strings.Repeat("o", 10000))
		fmt.Fprintln(os.Stderr, strings.Repeat("e", 10000))
	}
}

type executor struct{ plugin.NetRPCUnsupportedPlugin }

func (executor) GRPCClient(context.Context, *plugin.GRPCBroker, *grpc.ClientConn) (any, error) {
	return nil, errors.ErrUnsupported
}

func (executor) GRPCServer(broker *plugin.GRPCBroker, server *grpc.Server) error {
	service, status := "types.v1.ExecutorService", "/types.v1.StatusHelperService/Update"
	if strings.HasSuffix(os.Args[0], "-old") {
		service, status = "types.Executor", "/types.StatusHelper/Update"
	}
	handler := func(_ any, ctx context.Context, read func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
		var raw emptypb.Empty
		must(read(&raw))
		request, config := fields(raw.ProtoReflect().GetUnknown()), map[string]string{}
		for _, entry := range request[2] {
			pair := fields(entry)
			config[string(pair[1][0])] = string(pair[2][0])
		}
		connection, err := broker.Dial(uint32(request[3][0][0]))
		must(err)
		return execute(string(request[1][0]), config, func(text string) {
			must(connection.Invoke(ctx, status, message("", text), &emptypb.Empty{}))
		})
	}
	methods := []grpc.MethodDesc{{MethodName: "Execute", Handler: handler}}
	server.RegisterService(&grpc.ServiceDesc{ServiceName: service, Methods: methods}, nil)
	return nil
}

func execute(job string, config map[string]string, update func(string)) (any, error) {
	update("working\n")
	switch config["do"] {
	case "fail":
		return message("so far", "no route to "+config["to"]), nil
	case "error":
		return nil, errors.New("broken")
	case "crash":
		panic("out of cheese")
	case "repeat":
		return message("working\ndone\n"), nil
	case "hang":
		child := exec.Command("sleep", "300")
		must(child.Start())
		update(fmt.Sprintln("processes", os.Getpid(), child.Process.Pid))
		_ = child.Wait()
	case "much":
		chatter()
		return message(strings.Repeat("x", 5<<20) + "end"), nil
	case "too-much":
		return message(strings.Repeat("x", 65<<20)), nil
	}
	return message(job + " to " + config["to"]), nil
}

// message returns a protobuf message with these texts as the fields 1, 2 and so on.
func message(texts ...string) *emptypb.Empty {
	var raw []byte
	for at, text := range texts {
		raw = protowire.AppendTag(raw, protowire.Number(at+1), protowire.BytesType)
		raw = protowire.AppendString(raw, text)
	}
	result := &emptypb.Empty{}
	result.ProtoReflect().SetUnknown(raw)
	return result
}

// fields returns the values of a protobuf message by the numbers of their fields.
func fields(raw []byte) map[protowire.Number][][]byte {
	all := map[protowire.Number][][]byte{}
	for len(raw) > 0 {
		number, kind, length := protowire.ConsumeField(raw)
		value := raw[protowire.SizeTag(number):length]
		if kind == protowire.BytesType {
			value, _ = protowire.ConsumeBytes(value)
		}
		all[number], raw = append(all[number], value), raw[length:]
	}
	return all
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}

type Processor struct{}

type Execution struct {
	JobName, NodeName     string
	StartedAt, FinishedAt *timestamppb.Timestamp
	Group                 int64
	Attempt               uint32
	Output                []byte
	Success               bool
}

type Arguments struct {
	Config    map[string]string
	Execution *Execution
}

func (p Processor) Server(*plugin.MuxBroker) (any, error) { return p, nil }

func (Processor) Client(*plugin.MuxBroker, *rpc.Client) (any, error) {
	return nil, errors.ErrUnsupported
}

func (Processor) Process(arguments *Arguments, run *Execution) error {
	*run = *arguments.Execution
	switch arguments.Config["do"] {
	case "crash":
		panic("out of paper")
	case "invert":
		run.Success = !run.Success
	case "upper":
		chatter()
		run.Output = bytes.ToUpper(run.Output)
	default:
		inOrder := run.FinishedAt.AsTime().After(run.StartedAt.AsTime())
		run.Output = fmt.Appendln(nil, run.JobName, run.NodeName, run.Attempt, inOrder, arguments.Config)
	}
	return nil
}
