"""Tests the program of docs/how-to/http.md with independent clients: clients.py curl|triton|schemas PROGRAM

`schemas` needs COVEY_TEST_INFERENCE_SPEC, the folder specification/protocol of github.com/kserve/open-inference-protocol.
"""

import importlib
import json
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path


def skip(reason):
    print("SKIPPED:", reason)
    sys.exit(0)


def need(module):
    try:
        return importlib.import_module(module)
    except (ImportError, RuntimeError):
        return skip(f"the Python module {module} is not installed")


def curl(*arguments):
    if not shutil.which("curl"):
        skip("curl is not installed")
    return subprocess.run(["curl", "-qsS", "--noproxy", "*", *arguments], stdout=subprocess.PIPE, text=True, timeout=60, check=True).stdout


def check_curl(shop, models):
    order = '{"count":2,"item":"tea"}'
    assert curl(f"{shop}/orders", "-d", order) == "0"
    answer = curl(f"{shop}/orders", "-i", "-d", order, "-H", "Transfer-Encoding: chunked", "-H", "Expect: 100-continue")
    assert answer.startswith("HTTP/1.1 100 Continue")
    assert curl(f"{shop}/orders/1") == order
    assert curl(f"{shop}/orders", "-d", '{"item":"tea","count":"two"}') == '{"error":"body: count: expected an integer, got string"}'
    assert curl(f"{shop}/orders/2", "-w", "%{http_code}") == '{"error":"no such order"}404'
    assert curl(f"{shop}/hello", f"{shop}/hello?name=you", "-w", "%{num_connects}") == '"hello world"1"hello you"0'
    assert curl("-I", f"{shop}/hello").endswith("Content-Length: 13\n\n")
    events = curl(f"{models}/v2/models/parrot/generate_stream", "-d", '{"text_input":"a","parameters":{"max_tokens":3}}')
    assert events.count('"text_output":"a"') == 3


def check_triton(_shop, models):
    triton, numpy = need("tritonclient.http"), need("numpy")
    with triton.InferenceServerClient(models.removeprefix("http://")) as client:
        assert client.is_server_live()
        assert client.is_server_ready()
        assert client.is_model_ready("twice", "1")
        assert not client.is_model_ready("absent")
        assert client.get_server_metadata()["name"] == "covey"
        assert client.get_model_metadata("twice")["inputs"] == [{"name": "x", "datatype": "FP32", "shape": [-1, 2]}]
        assert client.get_model_config("twice")["input"] == [{"name": "x", "data_type": "TYPE_FP32", "dims": [-1, 2]}]
        values = numpy.random.default_rng(1).random((500, 2), dtype=numpy.float32)
        for binary in (False, True):
            given = triton.InferInput("x", list(values.shape), "FP32")
            given.set_data_from_numpy(values, binary_data=binary)
            for outputs in (None, [triton.InferRequestedOutput("y", binary_data=binary)]):
                assert numpy.array_equal(client.infer("twice", [given], outputs=outputs).as_numpy("y"), 2 * values)
            for coding in ("gzip", "deflate"):
                assert numpy.array_equal(client.infer("twice", [given], request_compression_algorithm=coding).as_numpy("y"), 2 * values)


def check_schemas(shop, models):
    folder = os.environ.get("COVEY_TEST_INFERENCE_SPEC") or skip("COVEY_TEST_INFERENCE_SPEC does not name the protocol's specification")
    jsonschema, yaml = need("jsonschema"), need("yaml")
    rest, generate = (yaml.safe_load(Path(folder, f"{name}_rest.yaml").read_text("utf-8")) for name in ("open_inference", "generate"))

    def validate(document, name, text):
        jsonschema.validate(json.loads(text), {"$ref": f"#/components/schemas/{name}", "components": document["components"]})

    twice, parrot = (f"{models}/v2/models/{name}/versions/1" for name in ("twice", "parrot"))
    request = '{"id":"1","inputs":[{"name":"x","datatype":"FP32","shape":[1,2],"data":[1,2.5]}]}'
    validate(rest, "metadata_server_response", curl(f"{models}/v2/"))
    validate(rest, "metadata_model_response", curl(twice))
    validate(rest, "metadata_model_response", curl(parrot))
    validate(rest, "metadata_model_error_response", curl(f"{models}/v2/models/absent"))
    validate(rest, "inference_response", curl(f"{twice}/infer", "-d", request))
    validate(rest, "inference_error_response", curl(f"{twice}/infer", "-d", "{}"))
    validate(generate, "GenerateResponse", curl(f"{parrot}/generate", "-d", '{"text_input":"a"}'))
    validate(generate, "GenerateErrorResponse", curl(f"{parrot}/generate", "-d", "{}"))
    for event in curl(f"{parrot}/generate_stream", "-d", '{"text_input":"a"}').strip().split("\n\n"):
        validate(generate, "GenerateStreamResponse", event.removeprefix("data: "))
    for server in (shop, models):
        need("openapi_spec_validator").validate(json.loads(curl(f"{server}/openapi.json")))


def main():
    check = {"curl": check_curl, "triton": check_triton, "schemas": check_schemas}[sys.argv[1]]
    with subprocess.Popen([sys.argv[2], "127.0.0.1:0"], stdout=subprocess.PIPE, text=True) as program:
        try:
            assert program.stdout
            models, shop = (program.stdout.readline().strip() for _ in range(2))
            assert shop.startswith("http://127.0.0.1:"), "the program did not start"
            check(shop, models)
            program.terminate()
            assert program.wait(30) == 128 + signal.SIGTERM
        finally:
            program.kill()


if __name__ == "__main__":
    main()
