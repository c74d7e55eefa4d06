"""Tunes a function in which Lightning's own launcher starts a second rank, and checks the results."""

from pathlib import Path

import lightning
import torch
from covey import tune
from torch.utils.data import DataLoader, TensorDataset


class Regressor(lightning.LightningModule):
    def __init__(self, rate):
        super().__init__()
        self.save_hyperparameters()
        self.weight = torch.nn.Parameter(torch.zeros(()))

    def training_step(self, batch):
        return (self.weight - batch[0].mean()) ** 2

    def on_train_epoch_end(self):
        tune.report(step=self.current_epoch + 1, loss=(self.weight.item() - 2) ** 2 + self.global_rank)

    def configure_optimizers(self):
        return torch.optim.SGD(self.parameters(), self.hparams.rate)


def fit(rate):
    quiet = {"logger": False, "enable_checkpointing": False, "enable_progress_bar": False}
    trainer = lightning.Trainer(strategy="ddp", devices=2, accelerator="cpu", max_epochs=2, **quiet)
    # Each rank gets one of the rows, so the weight approaches 2 only if both train together.
    trainer.fit(Regressor(rate), DataLoader(TensorDataset(torch.tensor([1.0, 3.0]))))
    Path(f"rank-{trainer.global_rank}").write_text(str(rate))
    trainer.save_checkpoint("model.ckpt")


found = tune.run(fit, {"rate": tune.choice(0.125, 0.25)}, sample="grid", concurrency=1, checkpoints="model.ckpt")
assert [each.reports for each in found.trials] == [[(1, 2.25), (2, 1.265625)], [(1, 1), (2, 0.25)]], found.trials
assert [each.read_text() for each in Path(found.best.folder).glob("rank-*")] == ["0.25", "0.25"]
assert Regressor.load_from_checkpoint(found.checkpoint).weight.item() == 1.5
print("lightning: two ranks have trained each trial")
