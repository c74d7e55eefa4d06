"""Fine-tunes timm's ResNet-18 in C++ on two processes, kills one of them, and checks the exported model with timm.

Usage: resnet.py PROGRAM, with the Python of `tools/deps timm`. Downloads 47 MB from Hugging Face.
"""

import contextlib
import importlib
import os
import socket
import subprocess
import sys
import tempfile
import threading


def fine_tune(program: str, pretrained: str, folder: str) -> None:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{probe.getsockname()[1]}"
    with contextlib.ExitStack() as stack:

        def start(*arguments: str, output: int = subprocess.DEVNULL) -> subprocess.Popen[str]:
            environment = {**os.environ, "COVEY_PEERS": "2"} if output == subprocess.PIPE else None
            child = subprocess.Popen([program, *arguments, "--covey-threads", "1"], stdout=output, text=True, env=environment)
            stack.enter_context(child)
            stack.callback(child.kill)
            return child

        main = start(pretrained, folder, "--covey-bind", address, output=subprocess.PIPE)
        worker = start("--covey-serve", "--covey-join", address)
        deadline = threading.Timer(900, main.kill)
        deadline.start()
        stack.callback(deadline.cancel)
        starts = []
        for line in main.stdout or ():
            if "ranks start" in line:
                starts.append(line.strip())
            if line == "finished step 27\n" and len(starts) == 1:
                worker.kill()
                start("--covey-serve", "--covey-join", address)
        assert main.wait() == 0, f"the program ended with status {main.returncode}"
        assert starts == ["2 ranks start at step 0", "2 ranks start at step 25"], starts


def main() -> None:
    # By name, because type checks run without them.
    hub, safetensors, timm = (importlib.import_module(name) for name in ("huggingface_hub", "safetensors.torch", "timm"))
    pretrained = hub.hf_hub_download("timm/resnet18.a1_in1k", "model.safetensors")
    with tempfile.TemporaryDirectory() as folder:
        fine_tune(sys.argv[1], pretrained, folder)
        weights, test = (safetensors.load_file(f"{folder}/{name}.safetensors") for name in ("model", "test"))
    model = timm.create_model("resnet18", num_classes=10).eval().requires_grad_(False)
    model.load_state_dict(weights)
    scores = model(test["images"])
    difference = (scores - test["scores"]).abs().max().item()
    accuracy = (scores.argmax(1) == test["labels"]).float().mean().item()
    before = safetensors.load_file(pretrained)["conv1.weight"]
    change = ((weights["conv1.weight"] - before).norm() / before.norm()).item()
    print(f"scores of up to {scores.abs().max():.1f} differ by {difference:.1e}")
    print(f"accuracy {accuracy:.3f}; the first layer changed by {change:.3f}")
    assert difference < 1e-3 and scores.argmax(1).equal(test["scores"].argmax(1)), "Python predicts something else"
    assert accuracy > 0.5, "the model has not learned"
    assert 0 < change < 0.2, "the first layer is not a fine-tuned copy of the pretrained one"


if __name__ == "__main__":
    main()
