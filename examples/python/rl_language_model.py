"""Teaches a small language model to avoid the letter e. A pool samples texts, and a gang learns from them by REINFORCE.

usage: python rl_language_model.py [STEPS [MODEL]], also under `peerd run --address HOST`. Needs torch and transformers.
"""

import covey  # first, because a worker runs the script up to here

# isort: split
import sys
from typing import Any

import torch
import transformers

STEPS, MODEL = int(sys.argv[1]) if sys.argv[1:] else 12, sys.argv[2] if sys.argv[2:] else "distilbert/distilgpt2"
SAMPLES, LENGTH = 16, 8
Weights = dict[str, torch.Tensor] | None


class Policy:
    """Only the last block is trained, so only that is sent."""

    def __init__(self, weights: Weights = None) -> None:
        self.model: Any = transformers.AutoModelForCausalLM.from_pretrained(MODEL).requires_grad_(False)
        self.block = self.model.transformer.h[-1].requires_grad_(True)
        self.block.load_state_dict(weights or self.block.state_dict())


class Sampler(Policy):
    def sample(self, weights: Weights, seed: int) -> tuple[torch.Tensor, torch.Tensor]:
        self.block.load_state_dict(weights or self.block.state_dict())
        torch.manual_seed(seed)
        words: Any = transformers.AutoTokenizer.from_pretrained(MODEL)
        prompts = words(["Today I"] * SAMPLES, return_tensors="pt")
        texts = self.model.generate(**prompts, do_sample=True, top_k=0, min_new_tokens=LENGTH, max_new_tokens=LENGTH, pad_token_id=0)
        return texts, torch.tensor([[float("e" not in words.decode(token).lower()) for token in text[-LENGTH:]] for text in texts])


class Learner(Policy):
    def __init__(self, weights: Weights) -> None:
        super().__init__(weights)
        torch.distributed.init_process_group("gloo")
        self.parallel = torch.nn.parallel.DistributedDataParallel(self.model)
        self.optimizer = torch.optim.Adam(self.block.parameters(), 5e-4)

    def learn(self, batches: list[tuple[torch.Tensor, torch.Tensor]]) -> Weights:
        texts, rewards = batches[torch.distributed.get_rank()]
        logits = self.parallel(texts).logits[:, -LENGTH - 1 : -1]
        chosen = logits.log_softmax(-1).gather(2, texts[:, -LENGTH:, None])[..., 0]
        self.optimizer.zero_grad()
        (-(rewards - rewards.mean()) * chosen).mean().backward()
        self.optimizer.step()
        return self.block.state_dict() if torch.distributed.get_rank() == 0 else None


weights = None  # then a future, whose value outlives the learners
with covey.Pool(Sampler, 2) as samplers, covey.Gang(Learner, 2, layout="spread", args=[weights]) as learners:
    for step in range(STEPS):
        batches = [samplers.sample.remote(weights, 2 * step + rank) for rank in range(2)]
        learned = learners.learn.remote(batches)
        try:
            learned.result()
            weights = learned[0]
        except RuntimeError as error:  # of covey, or of Gloo if that notices the loss first
            print(f"step {step} is lost, and the gang is formed again: {error}", flush=True)
            learners.reform(args=[weights])
        print(f"step {step}: reward {sum(rewards.mean() for _, rewards in covey.get(batches)) / 2:.2f}", flush=True)
