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


def test_a_study_gives_a_data_frame():
    text = """
        import numpy, pandas, torch
        from sklearn.linear_model import Ridge
        from covey import tune

        array, tensor, frame, model = numpy.ones((4, 4))[::2].T, torch.ones(3), pandas.DataFrame({"a": [1], "b": ["x"]}), Ridge()

        def fit(alpha, kind):
            assert array.any() and tensor.any() and len(frame) and model.alpha
            return torch.rand(1, dtype=torch.float64)

        space = {"alpha": tune.choice(*numpy.array([0.5, 2])), "kind": tune.choice([torch.float16])}
        tune.run(fit, space, sample="grid", concurrency=1, study="s.db", resume=True, quiet=True)
        table = pandas.DataFrame(tune.load("s.db").table())
        assert table.param_alpha.sum() == 2.5 and table.param_kind[0] is torch.float16 and table.loss.nunique() == 2
    """
    for _ in range(2):
        done = script(text)
        assert "covey" not in done.stderr
