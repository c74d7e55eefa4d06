"""Labels photos from a folder and from shards, with a corrupt file and a killed peer, and compares the labels with timm's own.

Usage: photos.py BIN_FOLDER [COUNT], with the Python of `tools/deps timm`. Downloads 47 MB from Hugging Face.
The photos are seeded crops of those that come with scikit-image.
"""

import csv
import importlib
import os
import random
import signal
import subprocess
import sys
import tarfile
import tempfile
import time
from pathlib import Path

MODEL = "resnet18.a1_in1k"
SOURCES = ["astronaut.png", "chelsea.png", "coffee.png", "motorcycle_left.png", "rocket.jpg", "camera.png", "coins.png", "brick.png"]
pillow, skimage, timm, torch = (importlib.import_module(name) for name in ("PIL.Image", "skimage.data", "timm", "torch"))


def make_photos(folder, count):
    rng = random.Random(1)
    sources = [pillow.open(Path(skimage.data_dir, name)) for name in SOURCES]
    (folder / "photos").mkdir()
    for i in range(count):
        source = rng.choice(sources)
        left, top, right, bottom = (rng.randrange(min(source.size) // 4) for _ in range(4))
        name = f"{rng.choice(['IMG', '_DSC'])}{i}.{'png' if i % 20 == 0 else 'jpg'}"
        source.crop((left, top, source.width - right, source.height - bottom)).save(folder / "photos" / name)
    files = sorted((folder / "photos").iterdir())
    (folder / "photos/corrupt.jpg").write_bytes(files[-1].read_bytes()[:3000])
    for shard in range(3):
        with tarfile.open(folder / f"{shard}.tar", "w") as archive:
            for file in sorted((folder / "photos").iterdir())[shard::3]:
                archive.add(file, file.name)
    return files


def scores_of_timm(files):
    torch.set_num_threads(1)
    network = timm.create_model(MODEL, pretrained=True).eval()
    transform = timm.data.create_transform(**timm.data.resolve_model_data_config(network))
    classes = timm.data.ImageNetInfo()
    found = {}
    with torch.inference_mode():
        for file in files:
            best = network(transform(pillow.open(file).convert("RGB"))[None])[0].softmax(0).topk(3)
            found[file.name] = [(classes.index_to_description(int(i)), float(score)) for score, i in zip(*best)]
    return found


def workers_below(pid):
    children = [int(each) for task in Path(f"/proc/{pid}/task").iterdir() for each in (task / "children").read_text().split()]
    own = [each for each in children if "onnxruntime" in Path(f"/proc/{each}/maps").read_text()]
    return own + [each for child in children for each in workers_below(child)]


def label(programs, folder, source, out):
    command = [programs / "peerd", "run", "-n", "3", "--threads", "1", programs / "label_photos", folder / "model", source, out]
    with open(folder / "log", "w") as log, subprocess.Popen(command, stdout=log, stderr=log) as job:
        try:
            deadline = time.monotonic() + 300
            while not list(folder.glob(f".{out.name}_covey_staging/_accepted-*")):
                assert job.poll() is None and time.monotonic() < deadline, (folder / "log").read_text()
                time.sleep(0.05)
            os.kill(workers_below(job.pid)[-1], signal.SIGKILL)
            assert job.wait(1200) == 0, (folder / "log").read_text()
        finally:
            job.terminate()
    said = (folder / "log").read_text()
    assert "corrupt" in said and "cannot decode" in said, said
    subprocess.run([programs / "dataset", "convert", out, f"{out}.csv"], check=True)
    with open(f"{out}.csv") as rows:
        return list(csv.DictReader(rows))


def main():
    programs, count = Path(sys.argv[1]).resolve(), int(sys.argv[2]) if len(sys.argv) > 2 else 1000
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        subprocess.run([sys.executable, Path(__file__).parents[2] / "examples/models/to_onnx.py", MODEL, folder / "model"], check=True)
        expected = scores_of_timm(make_photos(folder, count))
        for source, out in (("photos", "from_folder"), ("*.tar", "from_shards")):
            rows = label(programs, folder, folder / source, folder / out)
            assert sorted(Path(row["path"]).name for row in rows) == sorted(expected)
            equal = 0
            for row in rows:
                best = expected[Path(row["path"]).name]
                equal += row["label"] == best[0][0]
                # Resizing rounds differently, which may reorder labels whose scores are nearly equal.
                assert any(row["label"] == each and score > best[0][1] - 0.03 for each, score in best), (row, best)
                assert abs(float(row["score"]) - best[0][1]) < 0.05, (row, best)
            print(f"{source}: {equal} of {count} labels are timm's first")
            assert equal >= 0.98 * count


main()
