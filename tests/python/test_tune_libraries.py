"""covey.tune with PyTorch, scikit-learn and pandas."""

from support import script


def test_ranks_of_pytorch_report_and_save_a_model_of_the_script():
    text = """
        import os, torch
        from covey import tune

        class Net(torch.nn.Linear):
            pass

        def train(rank, width):
            torch.distributed.init_process_group("gloo", f"file://{os.getcwd()}/store", rank=rank, world_size=2)
            if rank == 0:
                torch.save(Net(width, 1), "model.pt")
            tune.report(loss=width + rank)
            torch.distributed.barrier()
            torch.distributed.destroy_process_group()

        def fit(width):
            torch.multiprocessing.spawn(train, (width,), nprocs=2)

        found = tune.run(fit, {"width": tune.choice(3)}, trials=1, checkpoints="model.pt", quiet=True)
        model = torch.load(found.checkpoint, weights_only=False)
        print(found.best.value, type(model) is Net, model.in_features)
    """
    done = script(text, GLOO_SOCKET_IFNAME="lo")
    assert done.stdout == "3.0 True 3\n" and "covey" not in done.stderr


def test_a_study_notices_changed_data_and_gives_a_data_frame():
    text = """
        import numpy, pandas, torch
        from sklearn.linear_model import Ridge
        from covey import tune
        from covey._tune.fingerprint import Fingerprint

        array, tensor, frame, model = numpy.ones((4, 4))[::2].T, torch.ones(3), pandas.DataFrame({"a": [1], "b": ["x"]}), Ridge()

        def fit(alpha, kind):
            assert array.any() and tensor.any() and len(frame) and model.alpha
            return torch.rand(1, dtype=torch.float64)

        space = {"alpha": tune.choice(*numpy.array([0.5, 2])), "kind": tune.choice([torch.float16])}
        tune.run(fit, space, sample="grid", concurrency=1, study="s.db", quiet=True)
        table = pandas.DataFrame(tune.load("s.db").table())
        assert table.param_alpha.sum() == 2.5 and table.param_kind[0] is torch.float16 and table.loss.nunique() == 2
        digests = {Fingerprint(fit).digest}
        for change in ("array[0, 0] = 2", "tensor[0] = 2", "frame.loc[0, 'b'] = 'y'", "model.alpha = 2"):
            exec(change)
            digests.add(Fingerprint(fit).digest)
        print(len(digests))
    """
    for _ in range(2):
        done = script(text)
        assert done.stdout == "5\n" and "covey" not in done.stderr


def test_the_details_have_the_entries_of_a_sparse_matrix_in_any_order():
    text = """
        import pathlib, sys, scipy.sparse
        from covey._tune.fingerprint import Fingerprint

        pathlib.Path("lib.py").write_text("ROWS = None\\ndef score():\\n    return ROWS")
        sys.path.insert(0, "")
        import lib

        def details(*parts):
            lib.ROWS = scipy.sparse.csr_matrix((*parts, [0, 2]))
            return Fingerprint(lib.score).details((), True)

        print(details([1, 2], [0, 1]) == details([2, 1], [1, 0]) != details([1, 3], [0, 1]))
    """
    assert script(text).stdout == "True\n"
