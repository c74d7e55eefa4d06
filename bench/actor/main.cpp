// Actors of one process: asking, telling, making many, and what each takes; beside CAF's event-based actors where that is installed.
//   bench_actor [--threads 1,2] [--repeat 9] [--csv FILE]
#include <actor/sides.hpp>
#include <support/report.hpp>

#include <malloc.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cstdio>

namespace bench {

std::size_t allocated_bytes() noexcept {
    const struct mallinfo2 all = mallinfo2();
    return all.uordblks + all.hblkhd;
}

void print_row(const figure& f) {
    std::printf("| %s | %u | %.3f %s | ", f.benchmark.c_str(), f.threads, f.ours, f.unit);
    if (f.peer > 0) {
        std::printf("%.3f (%s) | %.2f", f.peer, f.peer_name, f.ratio());
    } else {
        std::printf("not measured |");
    }
    std::printf(" | %s | %s |\n", f.goal_text().c_str(), f.verdict());
    std::fflush(stdout);
}

struct pattern {
    const char* name;
    const char* unit;
    double (*actor_side::*measure)(unsigned);
    unsigned n;
    bench::goal goal;
};

int run_others(const arguments& given) {
    report out("actor", given);
    measure_others(out, given.number("--repeat", 9));
    return out.write();
}

/// In a process of its own.
template <class Run>
bool in_child(Run run) {
    const pid_t child = fork();
    if (child == 0) {
        const int how = run();
        std::fflush(stdout);
        _exit(how);
    }
    int how = 0;
    return child > 0 && waitpid(child, &how, 0) == child && how == 0;
}

/// One for each number of threads, for CAF has one system a process.
int run(const arguments& given, unsigned threads) {
    report out("actor", given);
    const unsigned repeat = given.number("--repeat", 9);
    const actor_side ours = covey_side(threads), theirs = caf_side(threads);
    for (const pattern& p : {pattern{"ask", "us", &actor_side::ask_us, 200'000, {goal::kind::ratio_at_most, 0.35}},
                             pattern{"tell", "M/s", &actor_side::tell_millions, 2'000'000, {goal::kind::ratio_at_least, 3}},
                             pattern{"100,000 spawned", "s", &actor_side::spawn_s, 100'000, {goal::kind::ratio_at_most, 0.5}},
                             pattern{"an idle actor", "bytes", &actor_side::bytes_each, 100'000, {goal::kind::at_most, 400}}}) {
        samples mine, others;
        for (unsigned i = 0; i <= repeat; ++i) {
            const double m = (ours.*p.measure)(p.n), o = theirs.ask_us != nullptr ? (theirs.*p.measure)(p.n) : 0;
            if (i == 0) continue;
            mine.add(m);
            others.add(o);
        }
        print_row(out.add(compare(p.name, threads, p.unit, mine, others, theirs.name, p.goal)));
    }
    return out.write();
}

}  // namespace bench

int main(int argc, char** argv) {
    const bench::arguments given(argc, argv, {"--threads", "--repeat", "--csv"});
    std::printf("%s\n\n| | threads | covey | baseline | ratio | goal | met |\n| --- | --- | --- | --- | --- | --- | --- |\n",
                bench::compiler().c_str());
    std::fflush(stdout);
    bool is_well = true;
    for (const unsigned threads : given.threads()) is_well &= bench::in_child([&] { return bench::run(given, threads); });
    is_well &= bench::in_child([&] { return bench::run_others(given); });
    return is_well ? 0 : 1;
}
