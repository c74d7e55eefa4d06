// Prints the results of the random programs on Open MPI. mpirun starts it.
#if __has_include(<mpi.h>)  // the linter has no MPI
#include <group/random_program.hpp>
#include <support/seeds.hpp>

#include <covey/sched/pool.hpp>
#include <covey/task/sync_wait.hpp>

#define OMPI_SKIP_MPICXX 1
#include <mpi.h>

#include <cstdio>
#include <vector>

namespace {

using namespace covey_test_group_program;

int narrow(std::size_t n) { return static_cast<int>(n); }

/// One element of this type is the whole view.
class view_type {
public:
    explicit view_type(const view& v) {
        MPI_Type_vector(narrow(v.count()), narrow(v.length()), narrow(v.stride()), MPI_UINT64_T, &type);
        MPI_Type_commit(&type);
    }
    view_type(const view_type&) = delete;
    view_type& operator=(const view_type&) = delete;
    ~view_type() { MPI_Type_free(&type); }

    MPI_Datatype type{};
};

task<void> ended(int /*code*/) { co_return; }  // MPI aborts at an error
task<void> wait_for(MPI_Request request) { co_await ended(MPI_Wait(&request, MPI_STATUS_IGNORE)); }

class mpi_group {
public:
    mpi_group() {
        MPI_Comm_rank(m_all, &m_rank);
        MPI_Comm_size(m_all, &m_size);
    }
    std::size_t rank() const { return static_cast<std::size_t>(m_rank); }
    std::size_t size() const { return static_cast<std::size_t>(m_size); }

    task<void> send(view v, std::size_t to, std::size_t tag) const {
        return ended(MPI_Bsend(v.first(), 1, view_type(v).type, narrow(to), narrow(tag), m_all));
    }
    task<void> receive(view v, std::size_t from, std::size_t tag) const {
        MPI_Request request{};
        MPI_Irecv(v.first(), 1, view_type(v).type, narrow(from), narrow(tag), m_all, &request);
        return wait_for(request);
    }
    task<std::size_t> receive_any(view v, std::size_t tag) const {
        MPI_Status status{};
        MPI_Recv(v.first(), 1, view_type(v).type, MPI_ANY_SOURCE, narrow(tag), m_all, &status);
        co_return static_cast<std::size_t>(status.MPI_SOURCE);
    }
    task<void> exchange(view out, std::size_t to, view in, std::size_t from, int tag) const {
        return ended(MPI_Sendrecv(out.first(), 1, view_type(out).type, narrow(to), tag, in.first(), 1, view_type(in).type, narrow(from),
                                  tag, m_all, MPI_STATUS_IGNORE));
    }
    task<void> exchange(view v, std::size_t to, std::size_t from, int tag) const {
        return ended(MPI_Sendrecv_replace(v.first(), 1, view_type(v).type, narrow(to), tag, narrow(from), tag, m_all, MPI_STATUS_IGNORE));
    }

    using sum = decltype(covey::sum);
    task<void> all_reduce(words& w, sum) const {
        return ended(MPI_Allreduce(MPI_IN_PLACE, w.data(), narrow(w.size()), MPI_UINT64_T, MPI_SUM, m_all));
    }
    task<void> reduce(words& w, sum, std::size_t root) const {
        return ended(
            MPI_Reduce(root == rank() ? MPI_IN_PLACE : w.data(), w.data(), narrow(w.size()), MPI_UINT64_T, MPI_SUM, narrow(root), m_all));
    }
    task<void> scan(words& w, sum) const { return ended(MPI_Scan(MPI_IN_PLACE, w.data(), narrow(w.size()), MPI_UINT64_T, MPI_SUM, m_all)); }
    task<void> all_gather(words& w) const {
        return ended(MPI_Allgather(MPI_IN_PLACE, 0, MPI_UINT64_T, w.data(), narrow(w.size()) / m_size, MPI_UINT64_T, m_all));
    }
    task<void> all_to_all(words& out, words& in) const {
        const int part = narrow(out.size()) / m_size;
        return ended(MPI_Alltoall(out.data(), part, MPI_UINT64_T, in.data(), part, MPI_UINT64_T, m_all));
    }
    task<void> broadcast(words& w, std::size_t root) const {
        return ended(MPI_Bcast(w.data(), narrow(w.size()), MPI_UINT64_T, narrow(root), m_all));
    }
    task<void> barrier() const { return ended(MPI_Barrier(m_all)); }

private:
    MPI_Comm m_all = MPI_COMM_WORLD;
    int m_rank = 0, m_size = 0;
};

}  // namespace

int main() {
    int provided = 0;
    MPI_Init_thread(nullptr, nullptr, MPI_THREAD_SERIALIZED, &provided);
    std::vector<char> for_sends(64 << 20);
    MPI_Buffer_attach(for_sends.data(), narrow(for_sends.size()));
    const mpi_group group;
    covey::pool worker({.threads = 1});
    covey_test::run_seeds(usual_seeds, [&](std::uint64_t seed) {
        const std::string line = covey::sync_wait(worker, run(&group, seed));
        if (group.rank() == 0) std::fputs(line.c_str(), stdout);
    });
    return MPI_Finalize();
}
#endif
