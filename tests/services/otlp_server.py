"""A receiver of traces, which writes each message as a line of JSON: otlp_server.py GRPC_PORT HTTP_PORT FILE.

The header `answers` lists how the first requests with that header fail, as the specification of OTLP allows."""

import concurrent.futures
import http.server
import json
import sys

import grpc
from google.protobuf.json_format import MessageToDict
from google.rpc import error_details_pb2, status_pb2
from opentelemetry.proto.collector.trace.v1 import trace_service_pb2, trace_service_pb2_grpc

FAILURES = {
    "down": (grpc.StatusCode.UNAVAILABLE, 503),
    "throttled": (grpc.StatusCode.RESOURCE_EXHAUSTED, 429),
    "large": (grpc.StatusCode.RESOURCE_EXHAUSTED, 413),
    "invalid": (grpc.StatusCode.INVALID_ARGUMENT, 400),
}
SCRIPTS = {}


def receive(protocol, headers, request):
    """Returns the name of the answer, and its message."""
    script = headers.get("answers", "")
    name = next(SCRIPTS.setdefault((protocol, script), iter(script.split())), None)
    if name in FAILURES:
        status = status_pb2.Status(code=FAILURES[name][0].value[0], message=name)
        if name == "throttled":
            status.details.add().Pack(error_details_pb2.RetryInfo(retry_delay={"seconds": 1}))
        return name, status
    with open(sys.argv[3], "a") as lines:
        print(json.dumps({"protocol": protocol, **MessageToDict(request)}), file=lines)
    rejected = name and {"rejected_spans": 1, "error_message": name}
    return name, trace_service_pb2.ExportTraceServiceResponse(partial_success=rejected)


class Grpc(trace_service_pb2_grpc.TraceServiceServicer):
    def Export(self, request, context):
        name, answer = receive("grpc", dict(context.invocation_metadata()), request)
        if name in FAILURES:
            context.set_trailing_metadata([("grpc-status-details-bin", answer.SerializeToString())])
            context.abort(FAILURES[name][0], name)
        return answer


class Http(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        if (self.path, self.headers["content-type"]) != ("/v1/traces", "application/x-protobuf"):
            return self.send_error(404)
        name, answer = receive("http", self.headers, trace_service_pb2.ExportTraceServiceRequest.FromString(body))
        self.send_response(FAILURES[name][1] if name in FAILURES else 200)
        if name == "throttled":
            self.send_header("Retry-After", "1")
        self.end_headers()
        self.wfile.write(answer.SerializeToString())


server = grpc.server(concurrent.futures.ThreadPoolExecutor(4))
trace_service_pb2_grpc.add_TraceServiceServicer_to_server(Grpc(), server)
server.add_insecure_port("127.0.0.1:" + sys.argv[1])
server.start()
http.server.ThreadingHTTPServer(("127.0.0.1", int(sys.argv[2])), Http).serve_forever()
